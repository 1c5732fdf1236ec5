package leases

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

// networkConflict is a conflict with its network, whose name is empty if it was removed.
// The container keeps running, but its endpoint is hidden from the other hosts.
type networkConflict struct {
	networkID, network string
	conflict
}

// conflicts holds the address conflicts that the last Reconcile found.
type conflicts struct {
	mu   sync.Mutex
	list []networkConflict
}

func (c *conflicts) all() []networkConflict {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.list)
}

func (c *conflicts) set(now []networkConflict) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = now
}

func (c *conflicts) add(one networkConflict) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, one)
}

// InConflict reports whether an endpoint's address is another holder's in the cluster.
func (l *Leases) InConflict(endpoint string) bool { return has(l.conflicts.all(), endpoint) }

func has(list []networkConflict, endpoint string) bool {
	return endpoint != "" && slices.ContainsFunc(list, func(c networkConflict) bool { return c.mine.Endpoint == endpoint })
}

// setConflicts withdraws the records of newly conflicting endpoints, and republishes records once a conflict ends.
func (r *Reconciler) setConflicts(ctx context.Context, now []networkConflict) {
	before := r.leases.conflicts.all()
	r.leases.conflicts.set(now)

	var hide []string
	for _, c := range now {
		if c.mine.Endpoint != "" && !has(before, c.mine.Endpoint) {
			r.leases.cfg.Log.Error("an address is not this container's any more",
				"container", c.mine.Name, "network", c.networkID, "address", c.addr, "holder", c.other.Name)
			hide = append(hide, c.mine.Endpoint)
		}
	}
	r.host.Hide(ctx, hide)

	for _, c := range before {
		if c.mine.Endpoint != "" && !has(now, c.mine.Endpoint) && !r.host.Show(ctx, c.mine.Container) {
			// The container is busy. Keep the conflict, so that the next round tries again.
			r.leases.conflicts.add(c)
			r.leases.Wake()
		}
	}
}

// Conflicts says what a user can do about each conflict.
func (l *Leases) Conflicts(ctx context.Context) []string {
	var out []string
	for _, c := range l.conflicts.all() {
		ep, still := l.endpoint(c.mine)
		switch {
		case !still:
		case c.network == "":
			out = append(out, l.networkGone(ctx, c.mine.Name, ep))
		case c.other.isVirtualIP():
			out = append(out, fmt.Sprintf("%s has the address %s on %s, which belongs to service %s: minictl restart %s gives it another.",
				c.mine.Name, c.addr, c.network, c.other.Name, c.mine.Name))
		default:
			out = append(out, fmt.Sprintf("%s has the address %s on %s, which belongs to %s on %s: minictl restart %s gives it another.",
				c.mine.Name, c.addr, c.network, l.holderName(c.networkID, c.other), l.nodeName(c.other.Node), c.mine.Name))
		}
	}

	slices.Sort(out)
	return out
}

// endpoint returns a holder's endpoint, if the container still has it: it may have been restarted since.
func (l *Leases) endpoint(holder lease) (state.Endpoint, bool) {
	for _, c := range l.cfg.Containers.Records() {
		for _, ep := range c.Status.Endpoints {
			if c.Spec.ID == holder.Container && ep.ID == holder.Endpoint {
				return ep, true
			}
		}
	}
	return state.Endpoint{}, false
}

// networkGone returns advice for a container whose network the cluster lacks after a partition.
// The network was removed meanwhile, or was created here and conflicts with another. A restart looks it up again by the
// user's reference.
func (l *Leases) networkGone(ctx context.Context, name string, ep state.Endpoint) string {
	out := fmt.Sprintf("%s is on a network, %s, that the cluster does not have: "+
		"it was removed, or made, while this host was apart from the others.",
		name, cmp.Or(ep.NetworkName, ep.NetworkID))
	all, err := l.cfg.Networks.All(ctx)
	if err != nil {
		return out
	}
	global := slices.DeleteFunc(all, func(n *catalog.Network) bool { return !n.Global() }) // a restart takes no other
	switch n, err := catalog.Pick(global, ep.Key); {
	case err == nil:
		return fmt.Sprintf("%s There is another one named %s now: minictl restart %s takes it there.", out, n.Name, name)
	case !ep.IsImplicit() && ep.Key == ep.NetworkName:
		return fmt.Sprintf("%s Make one of that name and then minictl restart %s, or remove it.", out, name)
	}
	return fmt.Sprintf("%s Remove it, or run it anew on another.", out)
}

// Arbitrate resolves records of several hosts that have the same address: only the lease holder's record stays Alive. A
// host that returns from a partition announces its old endpoint before it detects the conflict.
func (l *Leases) Arbitrate(networkID string, records []cluster.Owned) {
	shown := make(map[netip.Addr]int, len(records))
	for _, r := range records {
		if r.Alive && !r.Awaited {
			shown[cmp.Or(r.Address, r.Address6)]++
		}
	}

	for i, r := range records {
		a := cmp.Or(r.Address, r.Address6)
		if shown[a] < 2 {
			continue
		}
		if h, known := l.knownAt(context.Background(), networkID, a); known && h.Node != string(r.Owner) {
			records[i].Alive = false
		}
	}
}
