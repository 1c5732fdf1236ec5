package volumebinding

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/container"
)

// Advice returns what a user should know about the data of a service's new tasks.
func (tb *Table) Advice(s *object.Service) (out []string) {
	if HasDisposableData(&s.Spec) || s.Spec.Mode.Global != nil || s.Spec.Mode.GlobalJob != nil {
		return nil
	}

	name, t := s.Spec.Name, Example(s, 1)
	hosts := xslices.Filter(tb.given.Nodes, func(n object.Node) bool { return meets(t.Spec, n) })
	if Single(&s.Spec) && s.Spec.Mode.Replicated != nil {
		t.Slot = tb.onlySlot(s)
		out = tb.placementAdvice(s, t)
	}

	// A cluster of one may grow, so only a constraint counts as keeping a replica in place.
	pinned := len(hosts) <= 1 && t.Spec.Placement != nil && len(t.Spec.Placement.Constraints) > 0
	free := xslices.Filter(hosts, func(n object.Node) bool { return len(bindable(t, n)) == 0 })
	if pinned || len(free) == 0 {
		return out
	}

	startFirst := s.Spec.UpdateConfig != nil && s.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
	if remote := Remote(t, free[0]); len(remote) > 0 && Single(&s.Spec) && !startFirst {
		out = append(out, fmt.Sprintf("service %s is the one writer of the remote volume %s, so it waits for a host that stops answering. "+
			"With --label %s it fails over, at the risk of two writers.", name, remote[0], AnywhereLabel))
	}
	return out
}

// placementAdvice says if a single replica has to wait for its user, or gets other data than a service beside it.
func (tb *Table) placementAdvice(s *object.Service, t *object.Task) (out []string) {
	v := tb.Where(s, t, stackWait)
	switch {
	case v.Wait != "":
	case !slices.ContainsFunc(v.sites, func(at site) bool { return meets(t.Spec, at.Node) }):
		v.Wait = v.Explain(func(string) string { return "the service's constraints exclude that host" })
	case !slices.ContainsFunc(v.sites, func(at site) bool { return at.HasDevices(t.Options.Devices) }):
		v.Wait = v.Explain(func(string) string { return "that host lacks " + container.DescribeDevices(t.Options.Devices) })
	case !slices.ContainsFunc(v.sites, func(at site) bool { return schedule.Allows(s, at.Node) }):
		v.Wait = v.Explain(func(string) string { return "the service's image is not for that host's architecture" })
	}
	if v.Wait != "" {
		return []string{fmt.Sprintf("service %s waits: %s.", s.Spec.Name, v.Wait)}
	}

	for _, m := range named(t) {
		for _, at := range tb.sites(m, t) {
			if others := tb.singlesOn(place{at.ID, at.volume}); len(others) > 0 && !meets(t.Spec, at.Node) {
				out = append(out, fmt.Sprintf("service %s does not share volume %s with service %s: its constraints exclude %s.",
					s.Spec.Name, at.volume, others[0].Spec.Name, at.Name()))
			}
		}
	}
	return out
}

// ScalingAdvice returns a warning if more replicas of a service that had one would not see its data.
func (tb *Table) ScalingAdvice(s *object.Service) []string {
	t := Example(s, tb.onlySlot(s))
	if hosts := xslices.Filter(tb.given.Nodes, func(n object.Node) bool { return meets(t.Spec, n) }); len(hosts) <= 1 || SharesOneCopy(s) {
		return nil
	}
	for _, m := range named(t) {
		if tb.Bound(s, t) && !portable(m) && !templated(m) {
			return []string{fmt.Sprintf("service %s has the local volume %s: replicas on one host share it, and other hosts have a copy "+
				"of their own, which begins empty.", s.Spec.Name, m.Source)}
		}
	}
	return nil
}
