package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// temptation is how long a clone runs while its original is off. By then every host has given the original up.
const temptation = 20 * time.Second

// clone boots a copy of a host's disk on another machine. The managers must name it, and it must take no part in the
// cluster: not beside the original, and not after a reboot while the original is off.
func (w *world) clone(ctx context.Context, a accident) error {
	saved := w.hosts[a.host].SaveDisk()
	defer saved.Remove()
	w.play(ctx, a.rounds[:2])

	c := w.lab.Clone(fmt.Sprint("clone", len(w.clones)+1), saved)
	w.clones = append(w.clones, c)
	defer c.Halt()

	log := readLedger(c)
	aloof := func() error { return w.checkAloof(ctx, c, log) }

	c.Daemon(w.daemonFlags...)
	w.play(ctx, a.rounds[2:])
	for _, i := range w.roles.managers() {
		if err := w.awaitFinding(ctx, i, "duplicate-node", true); err != nil {
			return err
		}
	}
	w.settle(ctx)
	if len(w.violations) > 0 {
		return errViolated
	}
	if err := aloof(); err != nil {
		return err
	}

	w.cut(a.host)
	c.Halt()
	c.Boot()
	c.RestartDaemon()
	for began := time.Now(); time.Since(began) < temptation && ctx.Err() == nil; pause(ctx, 2000) {
		if err := aloof(); err != nil {
			return fmt.Errorf("while the original is off: %w", err)
		}
	}

	w.boot(a.host)
	if _, errs, code := c.Minictl("cluster", "leave"); code != 0 { // as the status advises
		return fmt.Errorf("cluster leave on the clone: %s", errs)
	}
	return w.awaitFinding(ctx, w.roles.manager(a.host), "duplicate-node", false)
}

// checkAloof checks that a clone runs no replica, holds no tunnel, and is no host's idea of a member. log is the ledger
// that it was booted with.
func (w *world) checkAloof(ctx context.Context, c *lab.Host, log string) error {
	list, err := newDaemon(c, w.log).containers(ctx)
	if err != nil {
		return fmt.Errorf("the clone's containers: %w", err)
	}
	if i := slices.IndexFunc(list, func(b container) bool { return b.isTask() && b.running() }); i >= 0 {
		return fmt.Errorf("the clone runs %s", list[i].Name)
	}
	if readLedger(c) != log {
		return fmt.Errorf("the ledger has run on %s", c.Name())
	}
	if sockets, _, _ := c.Run(ctx, "ss", "-Hlun", "sport = 7947"); sockets != "" {
		return fmt.Errorf("the clone has a tunnel: %s", sockets)
	}

	for i, d := range w.daemons {
		if w.isDown(i) {
			continue
		}
		s, err := d.status(ctx)
		if err != nil {
			return err
		}
		for _, n := range s.Nodes {
			if strings.HasPrefix(n.Addr, c.Addr().String()+":") {
				return fmt.Errorf("host%d takes the clone for %s", i+1, n.Name)
			}
		}
	}
	return nil
}
