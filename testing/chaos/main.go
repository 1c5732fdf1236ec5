// Command chaos runs random operations and faults against a cluster of real daemons, and checks these invariants:
//
//   - No two live endpoints of a network ever share an address.
//   - After healing, every acknowledged change is in effect.
//   - After healing, DNS, FDB and neighbour entries and leases match the running containers on every host.
//   - Operations on network names are linearizable.
//   - Services reach their desired replicas, and every manager counts those that run.
//   - A replica with a volume runs on its data and alone, and the data stays.
//   - All hosts agree on the roles, and only managers vote. Promotion and demotion break none of the above.
//   - After a host has gone back to a snapshot, the cluster converges or names the choice, and loses nothing unlisted.
//   - A clone of a host is named on the managers, runs no replica and holds no tunnel, even while the original is off.
//   - A wrong clock is reported while it lasts, and leaves no harm.
//   - With a hung mount, every command is answered and the daemon ends when told to.
//   - Whenever an outside client has failed for 30 s, no manager's status is green, and a notification follows.
//   - Removing everything leaves no kernel state behind.
//
// Each seed determines a plan of episodes and runs on a fresh cluster. It is printed first, so a run can be replayed.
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
	"strings"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/visitor/outage"
)

func main() {
	lab.Reexec()
	o := options{limits: outage.Promised()}
	flag.Uint64Var(&o.seed, "seed", rand.Uint64N(1_000_000), "the first seed; those after it follow")
	flag.DurationVar(&o.span, "for", 0, "begin new seeds for this long; 0: one seed")
	flag.IntVar(&o.hosts, "hosts", 0, "daemons; 0: 2 to 5, by the seed")
	flag.IntVar(&o.workers, "workers", -1, "of these, the hosts that join as workers; -1: 0 to 2, by the seed; 0: roles never change")
	flag.IntVar(&o.episodes, "episodes", 4, "of each seed")
	flag.IntVar(&o.rounds, "rounds", 12, "of each episode")
	flag.DurationVar(&o.patience, "patience", 90*time.Second, "what a healed cluster may take to be whole again")
	flag.StringVar(&o.images, "images", "bin/images", "where make images puts them")
	flag.StringVar(&o.keep, "keep", "", "a directory for the hosts' logs of seeds that fail")
	flag.StringVar(&o.encrypt, "encrypt", "", "yes or no; by default, by the seed")
	flag.BoolVar(&o.fastPath, "fast-path", false, "turn the fast path on, and encrypt no cluster")
	accidents := flag.String("accidents", strings.Join(accidentOps, ","), "those that end the episodes; empty: none")
	flag.Parse()

	o.accidents = strings.FieldsFunc(*accidents, func(r rune) bool { return r == ',' })
	unknown := func(op string) bool { return !slices.Contains(accidentOps, op) }
	if slices.ContainsFunc(o.accidents, unknown) || !slices.Contains([]string{"", "yes", "no"}, o.encrypt) {
		flag.Usage()
		os.Exit(2)
	}
	if abs, err := filepath.Abs(o.images); err == nil { // hosts have another working directory
		o.images = abs
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if err := o.run(ctx, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		os.Exit(1)
	}
}

type options struct {
	seed             uint64
	span, patience   time.Duration
	hosts, workers   int
	episodes, rounds int
	images, keep     string
	encrypt          string
	fastPath         bool
	accidents        []string
	limits           outage.Limits
}

// run plays seed after seed until the time is over, and reports.
func (o options) run(ctx context.Context, out io.Writer) error {
	began := time.Now()
	var total counts
	var failed []string
	seeds := 0
	for seed := o.seed; ; seed++ {
		seeds++
		p := lab.Program{Log: func(s string) {
			if o.keep == "" || !strings.Contains(s, "\n") { // dumps are omitted when the logs are kept
				fmt.Fprintln(out, s)
			}
		}}
		err := p.Run(func() error { return o.play(ctx, &p, seed, &total) })
		if err != nil {
			failed = append(failed, fmt.Sprintf("seed %d: %v", seed, err))
			fmt.Fprintf(out, "seed %d FAILED: %v\n", seed, err)
		}
		if ctx.Err() != nil || time.Since(began) >= o.span {
			break
		}
	}

	fmt.Fprintf(out, "\n%d seeds in %v, %d of them failed\n%s", seeds, time.Since(began).Round(time.Second), len(failed), total.report())
	if len(failed) > 0 {
		return errors.New(strings.Join(failed, "\n"))
	}
	return nil
}

func (c *counts) report() string {
	var b strings.Builder
	for _, k := range sortedNames(c.calls) {
		fmt.Fprintf(&b, "%7d %s\n", c.calls[k], k)
	}
	if n := len(c.settled); n > 0 {
		slices.Sort(c.settled)
		fmt.Fprintf(&b, "whole again after healing, %d times: median %v, 95 of 100 within %v, longest %v\n", n,
			c.settled[n/2].Round(time.Millisecond), c.settled[n*95/100].Round(time.Millisecond), c.settled[n-1].Round(time.Millisecond))
	}
	fmt.Fprintln(&b, outage.Summary(c.outages))
	b.WriteString("not done:\n")
	for _, k := range sortedNames(c.refused) {
		fmt.Fprintf(&b, "%7d %s\n", c.refused[k], k)
	}
	return b.String()
}

// play runs one seed's plan.
func (o options) play(ctx context.Context, tb lab.TB, seed uint64, total *counts) error {
	hosts := o.hosts
	if hosts == 0 {
		hosts = 2 + int(seed%4)
	}

	workers := o.workers
	if workers < 0 {
		workers = int(seed % 3)
	}

	if o.fastPath {
		o.encrypt = "no"
	}
	if o.encrypt == "" { // neighbouring seeds differ, and every size and number of workers gets both
		o.encrypt = [2]string{"no", "yes"}[(seed+seed/12)%2]
	}

	began := time.Now()
	log := func(s string) { tb.Logf("%8.3f %s", time.Since(began).Seconds(), s) }
	log(fmt.Sprintf("seed %d: %d hosts; again: chaos -seed %d -hosts %d -workers %d -episodes %d -rounds %d -encrypt %s -fast-path=%t -accidents '%s'",
		seed, hosts, seed, hosts, workers, o.episodes, o.rounds, o.encrypt, o.fastPath, strings.Join(o.accidents, ",")))
	w, err := newWorld(ctx, tb, o, firstRoles(hosts, workers), began, log)
	if err != nil {
		return err
	}
	defer func() { total.merge(&w.count) }()

	episodes := plan(seed, hosts, o.episodes, o.rounds)
	planRoles(episodes, seed, hosts, workers)
	planAccidents(episodes, seed, hosts, o.accidents)
	for _, e := range episodes {
		w.episode(ctx, e)
		if len(w.violations) > 0 || ctx.Err() != nil {
			break
		}
	}

	if len(w.violations) == 0 && ctx.Err() == nil {
		w.finish(ctx)
	}
	if err := errors.Join(w.violations...); err != nil {
		return errors.Join(err, o.keepLogs(w, seed))
	}
	return nil
}

// keepLogs copies the daemons' logs before the lab is removed.
func (o options) keepLogs(w *world, seed uint64) error {
	if o.keep == "" {
		return nil
	}

	dir := filepath.Join(o.keep, fmt.Sprint(seed))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	for _, h := range slices.Concat(w.hosts, w.clones) {
		b, err := os.ReadFile(filepath.Join(h.Dir(), "daemon.log"))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, h.Name()+".log"), b, 0o644)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
