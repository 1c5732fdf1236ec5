package main

import (
	"context"
	"errors"
)

// The operations in this file are outages that last until the visitor has judged them. The step's faults come afterwards, so that
// their messages cannot stand in for a missing one.

func (w *world) breakSite(ctx context.Context, s step) {
	w.must(w.seen.visitor.BreakSite(ctx))
	w.disturbAfterRecovery(ctx, s)
}

func (w *world) freezeSite(ctx context.Context, s step) {
	w.must(w.seen.visitor.FreezeSite(ctx))
	w.disturbAfterRecovery(ctx, s)
}

func (w *world) dataOff(ctx context.Context, s step) { w.switchOff(ctx, s, w.data) }

func (w *world) leaderOff(ctx context.Context, s step) {
	w.switchOff(ctx, s, w.victim(ctx, s, leaderHost))
}

// quorumOff leaves one manager, which was not the leader.
func (w *world) quorumOff(ctx context.Context, s step) {
	leader := w.victim(ctx, s, leaderHost)
	w.switchOff(ctx, s, leader, w.others(leader)[s.choice%(hostCount-1)])
}

func (w *world) switchOff(ctx context.Context, s step, hosts ...*host) {
	w.must(w.seen.visitor.Endure(ctx, func() {
		for _, h := range hosts {
			w.logf("  %s is off", h.Name())
			w.cutPower(h)
		}
	}))

	for _, h := range hosts {
		w.boot(h)
	}
	w.disturbAfterRecovery(ctx, s)
}

// disturbAfterRecovery injects the step's faults once every visit succeeds again. Otherwise a fault could prolong the outage, and a
// status that had rightly turned green in between would count against the cluster.
func (w *world) disturbAfterRecovery(ctx context.Context, s step) {
	w.insist(ctx, func() error {
		if w.seen.visitor.IsFailing() {
			return errors.New("visits still fail after the outage")
		}
		return nil
	})
	w.disturb(ctx, s, func() error { return nil })
}
