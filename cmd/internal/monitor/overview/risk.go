package overview

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// HostRisks implements clusterrouter.OverviewBackend.
func (o *Overview) HostRisks(ctx context.Context) []api.HostRisk { return o.Look(ctx).Risks() }

// Risks says what the failure of each live host would interrupt, the worst first. It has nothing to say of a single host, and a
// worker does not know the services.
func (v View) Risks() (risks []api.HostRisk) {
	if len(v.Hosts) < 2 || v.OnWorker() {
		return nil
	}

	for _, h := range v.Hosts {
		if !h.Up() {
			continue
		}
		if risk := v.riskOf(h); len(risk.Stops)+len(risk.Moves) > 0 {
			risks = append(risks, risk)
		}
	}
	slices.SortStableFunc(risks, func(a, b api.HostRisk) int { return len(b.Stops) - len(a.Stops) })
	return risks
}

func (v View) riskOf(h Host) api.HostRisk {
	risk := api.HostRisk{Host: h.Name}
	canReplace := v.keepsLeaderWithout(h)
	for _, s := range v.Services {
		var here, bound []string
		for _, r := range s.Replicas {
			if r.State != servicestatus.Serving || r.Host != h.Name {
				continue
			}
			here = append(here, r.Name)
			if v.hasDataOn(r, h) {
				bound = append(bound, r.Name)
			}
		}

		switch {
		case len(here) == 0 || s.Schedule != nil:
		case uint64(len(here)) < s.Serving:
			if !s.Global { // a global service's replica is there for its own host
				risk.Stops = append(risk.Stops, bound...)
			}
		case len(bound) > 0 || s.Pinned || !canReplace:
			risk.Stops = append(risk.Stops, s.Name)
		default:
			risk.Moves = append(risk.Moves, s.Name)
		}
	}

	for _, c := range h.Containers() {
		if service, _ := c.Replica(); service == "" && c.Running() {
			risk.Stops = append(risk.Stops, c.Name)
		}
	}
	return risk
}

// keepsLeaderWithout reports whether the cluster would have a leader, which replaces replicas, if a host failed.
func (v View) keepsLeaderWithout(failed Host) bool {
	voters, votersLeft, reachableManagersLeft := 0, 0, 0
	for _, h := range v.Hosts {
		isLeft := h.Up() && h.ID != failed.ID
		if h.Votes() {
			voters++
		}
		if isLeft && h.Votes() {
			votersLeft++
		}
		if isLeft && !h.Worker && !h.DialOut {
			reachableManagersLeft++
		}
	}

	hasQuorum := v.Status.Store != "" || votersLeft > voters/2
	return hasQuorum && reachableManagersLeft > 0
}
