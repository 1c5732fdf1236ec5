package supervisor

import (
	"context"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// A frozen proxy is normally replaced within seconds. If its replacement cannot start, it goes on serving, but only until the
// restrictions of the routes change: it would let in whom the user has just shut out.

// restrictions is the part of a routing table that says who is let in.
type restrictions struct {
	routes    []wire.Route
	passwords map[string]wire.Users
}

// noteRestrictions compares a table's restrictions with those of this daemon's first table.
func (s *Supervisor) noteRestrictions(t wire.Table) {
	routes := slices.DeleteFunc(slices.Clone(t.Routes), func(r wire.Route) bool { return !r.IsRestricted() })

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.firstRestrictions == nil {
		s.firstRestrictions = &restrictions{routes: routes, passwords: t.Passwords}
	}
	first := s.firstRestrictions
	s.restrictionsChanged = !slices.Equal(first.routes, routes) || !maps.EqualFunc(first.passwords, t.Passwords, maps.Equal)
}

// retireIfUnsafe retires the frozen proxies in the containers, if the restrictions have changed.
func (s *Supervisor) retireIfUnsafe(ctx context.Context, containers []proxyContainer) {
	s.mu.Lock()
	isUnsafe := s.restrictionsChanged
	s.mu.Unlock()

	if isUnsafe {
		s.retireAll(ctx, slices.DeleteFunc(slices.Clone(containers), func(c proxyContainer) bool { return !c.frozen }))
	}
}
