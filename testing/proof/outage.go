package main

import "context"

// The operations in this file are outages that last until the visitor has judged them. The step's faults come afterwards, so that
// their messages cannot stand in for a missing one.

func (w *world) breakSite(ctx context.Context, s step) {
	w.must(w.seen.visitor.BreakSite(ctx))
	w.disturb(ctx, s, func() error { return nil })
}

func (w *world) freezeSite(ctx context.Context, s step) {
	w.must(w.seen.visitor.FreezeSite(ctx))
	w.disturb(ctx, s, func() error { return nil })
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
	w.disturb(ctx, s, func() error { return nil })
}
