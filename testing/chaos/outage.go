package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/visitor"
	"github.com/minictl/minictl/testing/visitor/outage"
)

// edgeName names the proxies' network, and begins the names of their containers.
const edgeName = "minictl-edge"

// servesSite reports whether a container is the site's replica or a proxy. The visitor alone judges those.
func (b *container) servesSite() bool {
	return strings.HasPrefix(b.Name, "/"+visitor.Site+".") || strings.HasPrefix(b.Name, "/"+edgeName)
}

func withoutSite(list []swarm.Service) []swarm.Service {
	return slices.DeleteFunc(list, func(s swarm.Service) bool { return s.Spec.Name == visitor.Site })
}

// leaderOff leaves the leader without power until the visitor has judged the outage.
func (w *world) leaderOff(ctx context.Context, _ accident) error {
	for _, i := range w.roles.managers() {
		if s, err := w.daemons[i].status(ctx); err == nil && s.Leader == s.Self {
			return w.visitor.Endure(ctx, func() { w.cut(i) })
		}
	}
	return fmt.Errorf("none of the %d managers leads", len(w.roles.managers()))
}

// ledgerOff does the same to the host that has the data.
func (w *world) ledgerOff(ctx context.Context, _ accident) error {
	return w.visitor.Endure(ctx, func() { w.cut(w.ledgerHost) })
}

func (w *world) breakSite(ctx context.Context, _ accident) error  { return w.visitor.BreakSite(ctx) }
func (w *world) freezeSite(ctx context.Context, _ accident) error { return w.visitor.FreezeSite(ctx) }

// checkVisits checks that a healed cluster serves the site again, and has shown and announced each outage.
func (w *world) checkVisits(ctx context.Context) {
	if err := w.eventually(ctx, w.patience, func() error { return w.visitor.CheckSite(ctx) }); err != nil {
		w.violate("after healing: %w", err)
	}
	if err := w.visitor.Finish(ctx); err != nil && ctx.Err() == nil {
		w.violate("%w", err)
	}
	w.count.outages = outage.Distinct(w.visitor.Outages())
}
