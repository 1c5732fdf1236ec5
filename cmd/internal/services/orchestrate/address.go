package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A compose service's single replica that stops first keeps its addresses even without data, so that the address which it announces
// is the one of its name. Unlike a replica with data, it can do without them: the other containers then translate its name's address.
// So it asks for them only if it can have them, and gives up if it does not get them.

// addressPatience is how long a replica without data waits for a host that neither gives up its address nor counts as down.
const addressPatience = 10 * time.Second

// wantsNamesAddress reports whether an assigned task belongs to such a replica.
func wantsNamesAddress(nodes map[string]object.Node, s *object.Service, t *object.Task) bool {
	isOnlyReplica := s.Spec.Mode.Replicated != nil && t.Slot == 1
	hasOwnNetwork := len(t.Spec.Networks) > 0 && !sharesNetwork(t)
	return isOnlyReplica && hasOwnNetwork && neverOverlaps(s) && !volumebinding.KeepsAddresses(s, t, nodes[t.Node])
}

// neverOverlaps reports whether a compose service has a single replica, and its spec rules out that two of its containers run at once.
// A replica that stops first only because it listens on no port does not count, since that shows too late for choosing its address.
func neverOverlaps(s *object.Service) bool {
	startsFirst := func(c *swarm.UpdateConfig) bool { return c != nil && c.Order == swarm.UpdateOrderStartFirst }
	mayOverlap := startsFirst(s.Spec.UpdateConfig) || startsFirst(s.Spec.RollbackConfig)
	return s.Rules().KeepsAddresses && volumebinding.Single(&s.Spec) && (!mayOverlap || s.Options.Exclusive)
}

// isAddressHeld reports whether an earlier task may have the replica's addresses when t starts. A host that is down does not count,
// because the leader takes the addresses from it.
func (g *startGate) isAddressHeld(s *object.Service, t *object.Task) bool {
	if before := g.draft.tasks[t.Replaces]; before != nil && before.StopsFor == object.StopAddressHeld {
		return true
	}

	return slices.ContainsFunc(g.draft.unended[t.Name], func(o *object.Task) bool {
		if o == t || o.Slot != t.Slot || !released(o) || g.draft.nodes[o.Node].Status.State == swarm.NodeStateDown {
			return false
		}
		if t.SoleWriter && !t.SharesStorage() && g.writesBeside(s, t, o) {
			return false
		}
		startsBeside := o.Wanted() && !neverOverlaps(s)
		return startsBeside || g.reach.unreachable(o)
	})
}

// giveUpAddresses stops a head that has waited long enough for its name's address. Its successor starts at another address.
func (g *startGate) giveUpAddresses(s *object.Service, head *object.Task) {
	canDoWithout := head.Rules().KeepsAddresses && !volumebinding.KeepsAddresses(s, head, g.draft.nodes[head.Node])
	if len(head.Addresses) == 0 || !head.Status.AwaitsAddress || !canDoWithout {
		return
	}
	if wait := addressPatience - g.draft.since(head); wait > 0 {
		g.draft.replanAfter(wait)
		return
	}

	head.Displaced = true
	g.draft.endFor(head, object.StopAddressHeld)
}
