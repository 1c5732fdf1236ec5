// Command proof tests that services can be trusted with a database, in the manner of Jepsen.
//
// PostgreSQL and nginx run as a stack on three hosts. Clients insert numbered rows through every host while a seeded
// schedule runs an operator's commands and injects faults. After each step the faults end, and the cluster must reach
// the state that was asked for. Package history judges all that was observed, and package visitor whether each outage was
// shown and announced. With -quiet there are no faults, and nothing may be announced.
//
// With -daily, an operator on a laptop does the daily work on a compose project instead, with a few short accidents. See shop.go.
//
// Each seed has a lab of its own, so several can run side by side.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/visitor/outage"
)

type options struct {
	span, patience time.Duration
	lag, backups   int
	worker, quiet  bool
	daily, verbose bool
	parallel       int
	noOutages      bool
	deploys        int
	stepCount      int
	limits         outage.Limits
	only, skip     []string
	images, keep   string
}

func main() {
	lab.Reexec()
	o := options{limits: outage.Promised()}
	list := flag.String("seeds", "", "run these, separated by commas")
	fresh := flag.Int("fresh", 1, "draw this many seeds, unless -seeds names some")
	flag.IntVar(&o.parallel, "parallel", 1, "how many seeds run side by side")
	flag.BoolVar(&o.daily, "daily", false, "walk through the daily commands, with these steps and accidents: "+strings.Join(dailyNames(), ","))
	flag.BoolVar(&o.verbose, "v", false, "with -daily, also show the output of the commands that succeed")
	flag.DurationVar(&o.span, "for", 10*time.Minute, "begin new steps of each seed for this long")
	flag.IntVar(&o.stepCount, "steps", 0, "take this many steps of each seed, however long they take; overrides -for")
	flag.DurationVar(&o.patience, "patience", 2*time.Minute, "what a healed cluster may take to reach its goals")
	flag.IntVar(&o.lag, "lag", 15, "how many status reports in a row, a second apart, may be out of date")
	flag.IntVar(&o.backups, "backups", 1, "replicas of the service that shares the database's volume: 0 or 1")
	flag.BoolVar(&o.worker, "worker", false, "add a fourth host, a worker, and begin with the database there")
	flag.BoolVar(&o.quiet, "quiet", false, "inject no faults, spread good deploys over the time, and fail on any notification")
	flag.BoolVar(&o.noOutages, "no-outages", false, "do not judge how soon outages are shown and announced")
	flag.IntVar(&o.deploys, "deploys", 20, "of a quiet run")
	flag.StringVar(&o.images, "images", "bin/images/servers", "where make server-images puts them")
	flag.StringVar(&o.keep, "keep", "", "a directory for the history and the hosts' logs of seeds that fail")
	flag.Func("only", "use only these operations, or faults, or both: "+strings.Join(allNames(), ","), func(s string) error {
		o.only = strings.Split(s, ",")
		return nil
	})
	flag.Func("skip", "leave out these operations or faults", func(s string) error {
		o.skip = strings.Split(s, ",")
		return nil
	})
	flag.Parse()

	// The hosts' daemons find restic where testing/deps.sh unpacks it.
	if bin, err := filepath.Abs("bin"); err == nil {
		_ = os.Setenv("PATH", os.Getenv("PATH")+":"+bin)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	seeds, err := parseSeeds(*list, *fresh)
	if err == nil {
		err = o.run(ctx, os.Stdout, seeds)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "proof:", err)
		os.Exit(1)
	}
}

func (o options) run(ctx context.Context, out io.Writer, seeds []uint64) error {
	if o.quiet {
		return o.runQuiet(ctx, out)
	}

	known, deck := allNames(), newDeck(operations(), o.only, o.skip)
	if o.daily {
		known, deck = dailyNames(), newDeck(chores(), o.only, o.skip)
	}
	if err := checkNames(slices.Concat(o.only, o.skip), known); err != nil {
		return err
	}
	if deck.isEmpty() {
		return errors.New("-skip leaves no operation")
	}

	var running errgroup.Group
	running.SetLimit(max(o.parallel, 1))
	steps, failures := make([]int, len(seeds)), make([]error, len(seeds))
	for i, seed := range seeds {
		running.Go(func() error {
			steps[i], failures[i] = o.runSeed(ctx, out, seed)
			return nil
		})
	}
	_ = running.Wait()

	total := 0
	for _, n := range steps {
		total += n
	}
	fmt.Fprintf(out, "%d steps with the seeds %v\n", total, seeds)
	return errors.Join(failures...)
}

// runSeed takes one seed's steps in a lab of its own, and returns how many it has begun.
func (o options) runSeed(ctx context.Context, out io.Writer, seed uint64) (steps int, err error) {
	if ctx.Err() != nil {
		return 0, ctx.Err()
	}

	name := fmt.Sprint(seed)
	fmt.Fprintf(out, "seed %d\n", seed)
	p := lab.Program{Log: o.logTo(out, name+" ")}
	var summary string
	err = p.Run(func() error {
		if o.daily {
			s, ctx := newShop(ctx, &p, o, name)
			for schedule := newChoreSchedule(seed, o.only, o.skip); !s.isDone(); {
				steps++
				s.play(ctx, schedule.next())
			}
			summary = s.summary()
			return nil
		}

		w := newWorld(ctx, &p, o, name)
		for schedule := newSchedule(seed, o.only, o.skip); !w.isDone(); {
			steps++
			w.play(ctx, schedule.next())
		}
		if !o.noOutages {
			w.must(w.seen.visitor.Finish(ctx))
		}
		summary = w.summary()
		return nil
	})
	if err != nil {
		fmt.Fprintf(out, "seed %d FAILED in step %d: %v\n", seed, steps, err)
		fmt.Fprintf(out, "To repeat: the same make with SEED=%d, or the same bin/proof with -seeds %[1]d\n", seed)
		return steps, fmt.Errorf("seed %d failed", seed)
	}
	fmt.Fprintf(out, "seed %d passed: %s\n", seed, summary)
	return steps, nil
}

// parseSeeds returns the seeds in a list, or draws some if the list is empty.
func parseSeeds(list string, fresh int) (seeds []uint64, err error) {
	if list == "" {
		for range fresh {
			seeds = append(seeds, rand.Uint64N(1_000_000))
		}
		return seeds, nil
	}

	for text := range strings.SplitSeq(list, ",") {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return nil, err
		}
		seeds = append(seeds, seed)
	}
	return seeds, nil
}

func (o options) logTo(out io.Writer, prefix string) func(string) {
	return func(s string) {
		if o.keep == "" || !strings.Contains(s, "\n") { // dumps are omitted when the logs are kept
			fmt.Fprintln(out, prefix+s)
		}
	}
}
