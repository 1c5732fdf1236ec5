// Command proof tests that services can be trusted with a database, in the manner of Jepsen.
//
// PostgreSQL and nginx run as a stack on three hosts. Clients insert numbered rows through every host while a seeded
// schedule runs an operator's commands and injects faults. After each step the faults end, and the cluster must reach
// the state that was asked for. Package history judges all that was observed, and package visitor whether each outage was
// shown and announced. With -quiet there are no faults, and nothing may be announced.
//
// Each seed has a lab of its own, so several of these programs can run side by side.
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
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/visitor/outage"
)

type options struct {
	span, patience time.Duration
	lag, backups   int
	worker, quiet  bool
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
	seeds := flag.String("seeds", fmt.Sprint(rand.N(1_000_000)), "run these, separated by commas, one after another")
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
		return checkNames(o.only)
	})
	flag.Func("skip", "leave out these operations or faults", func(s string) error {
		o.skip = strings.Split(s, ",")
		return checkNames(o.skip)
	})
	flag.Parse()

	// The hosts' daemons find restic where testing/deps.sh unpacks it.
	if bin, err := filepath.Abs("bin"); err == nil {
		_ = os.Setenv("PATH", os.Getenv("PATH")+":"+bin)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err := o.run(ctx, os.Stdout, strings.Split(*seeds, ",")); err != nil {
		fmt.Fprintln(os.Stderr, "proof:", err)
		os.Exit(1)
	}
}

func (o options) run(ctx context.Context, out io.Writer, seeds []string) (failed error) {
	if o.quiet {
		return o.runQuiet(ctx, out)
	}

	if newDeck(operations(), o.only, o.skip).isEmpty() {
		return errors.New("-skip leaves no operation")
	}

	for _, text := range seeds {
		seed, err := strconv.ParseUint(text, 10, 64)
		if err != nil || ctx.Err() != nil {
			return errors.Join(failed, err, ctx.Err())
		}

		fmt.Fprintf(out, "seed %d\n", seed)
		p := lab.Program{Log: o.logTo(out)}
		err = p.Run(func() error {
			w := newWorld(ctx, &p, o, text)
			for s := newSchedule(seed, o.only, o.skip); !w.isDone(); {
				w.play(ctx, s.next())
			}
			if !o.noOutages {
				w.must(w.seen.visitor.Finish(ctx))
			}
			fmt.Fprintf(out, "seed %d passed: %s\n", seed, w.summary())
			return nil
		})
		if err != nil {
			fmt.Fprintf(out, "seed %d FAILED: %v\n", seed, err)
			fmt.Fprintf(out, "To repeat: make proof SEED=%d, or the same bin/proof with -seeds %d\n", seed, seed)
			failed = errors.Join(failed, fmt.Errorf("seed %d failed", seed))
		}
	}
	return failed
}

func (o options) logTo(out io.Writer) func(string) {
	return func(s string) {
		if o.keep == "" || !strings.Contains(s, "\n") { // dumps are omitted when the logs are kept
			fmt.Fprintln(out, s)
		}
	}
}
