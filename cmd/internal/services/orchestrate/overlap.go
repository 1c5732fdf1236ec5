package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// overlap decides which new replicas of a compose service start together, each beside the replica that it replaces. Any other replica
// waits for its turn. Reservations, ports, volumes and addresses are judged here, and the memory that is in use by each host's agent.
//
// A service that switches its routes needs all new replicas before any old one stops, and so has the rules of routeSwitch.
type overlap struct {
	draft     *draft
	reach     *reachability
	evictions *evictions
	standby   *routeSwitch
}

// appliesTo reports whether a service is from a compose file that leaves the pace of its updates open.
func (o *overlap) appliesTo(s *object.Service) bool {
	return s.Rules().AdaptsOrder && !volumebinding.Single(&s.Spec) && hasDefaultPace(s) && !o.standby.switchesRoutes(s)
}

// hasDefaultPace reports whether nobody has chosen a parallelism or a delay for the service's present update or rollback.
func hasDefaultPace(s *object.Service) bool {
	label, hasLabel := s.Spec.Labels[api.LabelSwitchRoutes]
	isLeftOpen := label == "true" || (!hasLabel && s.Spec.UpdateConfig == nil)

	// `service update` and rollback_config can set a pace without changing the label.
	config := updateConfig(s)
	return isLeftOpen && config.Parallelism == 1 && config.Delay == 0
}

// startsTogether reports whether the outdated slots may get their successors without waiting for each other.
func (o *overlap) startsTogether(s *object.Service, slots, outdated []*slot) bool {
	if !o.appliesTo(s) {
		return false
	}

	// Workers give no sign of being ready, so nothing would come of waiting for the first.
	showsReadiness := func(sl *slot) bool { return sl.head == nil || !sl.head.Status.Portless || !sl.head.Status.ReadyByAge }
	if !slices.ContainsFunc(outdated, showsReadiness) {
		return true
	}

	// A server that is too slow to be seen listening would take over before it can answer.
	isUnproven := func(t *object.Task) bool { return live(t) && t.Status.ReadyByAge && !o.draft.isOfOtherRelease(s, t) }
	return o.draft.hasProvenRelease(s, slots) && !slices.ContainsFunc(o.draft.unended[s.Spec.Name], isUnproven)
}

// hasProvenRelease reports whether a task of the service's present spec serves. The first task of a release starts alone, because many
// programs migrate their database when they start. A rollback's release has done that before.
func (d *draft) hasProvenRelease(s *object.Service, slots []*slot) bool {
	if s.Update != nil && s.Update.State == swarm.UpdateStateRollbackStarted {
		return true
	}
	isReady := func(t *object.Task) bool { return d.serves(t) && !d.isOfOtherRelease(s, t) }
	return slices.ContainsFunc(slots, func(sl *slot) bool { return slices.ContainsFunc(sl.tasks, isReady) })
}

// fitsBeside reports whether the host of a slot's head could run its successor too.
func (o *overlap) fitsBeside(s *object.Service, sl *slot) bool {
	if sl.head == nil || sl.head.Node == "" {
		return false
	}

	successor := volumebinding.Example(s, sl.number)
	successor.Node, successor.Endpoint = sl.head.Node, s.Endpoint
	if volumebinding.PassesOnVolumes(successor) {
		successor.Inherits = inheritanceOf(sl)
	}
	order := replacement{service: s, old: sl.head, successor: successor, nodes: o.draft.nodes}.order()
	return order == updateorder.StartFirst && o.draft.hosts.Fits(successor, successor.Node) == ""
}

// spareAddresses returns how many more tasks the fullest of a service's networks has room for, up to limit. A quarter of each subnet is
// left to the hosts' reserves, to other containers, and to the first new replica of each service.
func (o *overlap) spareAddresses(s *object.Service, limit int) int {
	if s.Endpoint.Spec.Mode == swarm.ResolutionModeDNSRR {
		return 0 // only a virtual IP tells the size of a subnet
	}

	inUse := map[string]int{} // by network ID
	count := func(endpoint object.Endpoint) {
		for _, vip := range endpoint.VirtualIPs {
			if vip.Addr.Addr().Is4() {
				inUse[vip.NetworkID]++
			}
		}
	}
	for _, service := range o.draft.services {
		count(service.Endpoint)
	}
	for _, t := range o.draft.tasks {
		switch {
		case t.Ended():
		case t.Endpoint.Spec.Mode == swarm.ResolutionModeDNSRR:
			for _, attachment := range t.Spec.Networks {
				inUse[attachment.Target]++
			}
		default:
			count(t.Endpoint)
		}
	}

	for _, vip := range s.Endpoint.VirtualIPs {
		if vip.Addr.Addr().Is4() {
			size := int64(1) << (32 - vip.Addr.Bits())
			limit = int(min(int64(limit), size*3/4-int64(inUse[vip.NetworkID])))
		}
	}
	return limit
}

// keepsLastOldTask reports whether a slot's head goes on serving although its successor is ready, because it is the last of its release.
//
// Replicas that start together also crash together. So the last old replica stays for as long as it would if they started one by one, up
// to the end of the first one's monitor period. It stays for good if the update fails meanwhile.
func (o *overlap) keepsLastOldTask(s *object.Service, sl *slot) bool {
	_, isLeaving := o.evictions.leaving[sl.head.ID]
	mayStay := !isLeaving && o.draft.serves(sl.head) && !o.reach.lacksRoom[s.ID] && !sl.successor.SharesStorage()
	if s.Update == nil || !mayStay || !o.appliesTo(s) || !o.draft.isOfOtherRelease(s, sl.head) || o.draft.outdated(s, sl.successor) {
		return false
	}

	var ready []*object.Task
	for _, t := range o.draft.unended[s.Spec.Name] {
		switch {
		case t == sl.head || t.Service != s.ID || !o.draft.serves(t):
		case o.draft.isOfOtherRelease(s, t):
			return false
		default:
			ready = append(ready, t)
		}
	}
	if s.Update.State != swarm.UpdateStateUpdating || len(ready) == 0 {
		return s.Update.State == swarm.UpdateStatePaused
	}

	first := slices.MinFunc(ready, object.Older)
	if first.Status.ReadyByAge {
		return false // it has had its monitor period
	}
	startTime := o.draft.age(first) - o.draft.since(first)
	left := min(time.Duration(len(ready)-1)*startTime, updateConfig(s).Monitor) - o.draft.since(first)
	o.draft.replanAfter(left)
	return left > 0
}

// returnsToHead reports whether a rollback has come while a slot's head still serves, so that its successor is not needed.
func (o *overlap) returnsToHead(s *object.Service, sl *slot) bool {
	return o.draft.isOfOtherRelease(s, sl.successor) && o.appliesTo(s) && o.draft.serves(sl.head) && !o.draft.outdated(s, sl.head)
}
