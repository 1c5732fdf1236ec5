package engine

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/netdriver/balance"
)

// Balancer leads the addresses of services to who answers for them, inside sandboxes, which it knows by their paths.
type Balancer interface {
	// Adopt takes up what an earlier daemon has left in a sandbox.
	Adopt(ctx context.Context, path string) error
	Set(ctx context.Context, path string, w balance.Wish) error
	// Forget comes before a sandbox is removed.
	Forget(path string)
	Repair(ctx context.Context) (repaired int, err error)
}

// leadsAtOnce is how many sandboxes are written to side by side. The kernel waits more than it works.
const leadsAtOnce = 8

// leading has one change of who serves written at a time, so that the last one to be written is the last one to have come.
type leading struct{ mu sync.Mutex }

// leadAll has the containers of this host on some networks lead services' addresses to those that are ready now. What nobody has
// changed costs little.
func (e *Engine) leadAll(ctx context.Context, networks []string) error {
	return e.lead(ctx, slices.DeleteFunc(e.all(), func(b *box) bool {
		return !slices.ContainsFunc(b.statusCopy().Endpoints, func(ep state.Endpoint) bool { return slices.Contains(networks, ep.NetworkID) })
	}))
}

// lead does the same for some containers.
func (e *Engine) lead(ctx context.Context, boxes []*box) error {
	e.leading.mu.Lock()
	defer e.leading.mu.Unlock()

	on := map[string]balance.Wish{} // by network ID
	errs := make([]error, len(boxes))
	var g errgroup.Group
	g.SetLimit(leadsAtOnce)

	for i, b := range boxes {
		st := b.statusCopy()
		if st.SandboxPath == "" || b.specCopy().HostConfig.NetworkMode.IsContainer() {
			continue
		}

		wish := balance.Wish{}
		for _, ep := range st.Endpoints {
			if ep.Key == "" || !ep.OnCluster() {
				continue
			}
			if on[ep.NetworkID] == nil {
				on[ep.NetworkID] = e.servicesOn(ep.NetworkID)
			}
			for a, backends := range on[ep.NetworkID] {
				wish[a] = backends
			}
		}

		g.Go(func() error {
			errs[i] = e.cfg.Balancer.Set(ctx, st.SandboxPath, wish)
			return nil
		})
	}

	_ = g.Wait() // the first error is not all
	return errors.Join(errs...)
}

// servicesOn are the addresses of a network's services, with those of the containers that are ready: the other hosts' by their
// records, this one's as they are, since a record is there only when others are being told of it.
func (e *Engine) servicesOn(networkID string) balance.Wish {
	w := balance.Wish{}
	add := func(vip, backend netip.Addr) {
		if vip.IsValid() && backend.IsValid() && !slices.Contains(w[vip], backend) {
			w[vip] = append(w[vip], backend)
		}
	}

	self := e.cl.Self().ID
	for _, r := range e.cl.Records(networkID) {
		if s := r.Service; s != nil && r.Alive && r.Owner != self {
			add(s.VIP, r.Address)
			add(s.VIP6, r.Address6)
		}
	}

	for _, b := range e.all() {
		st := b.statusCopy()
		s, ok := st.Serves.On(networkID)
		for _, ep := range st.Endpoints {
			if ok && ep.NetworkID == networkID && !e.leases.InConflict(ep.ID) {
				add(s.VIP, ep.Address.Addr())
				add(s.VIP6, ep.Address6.Addr())
			}
		}
	}

	for _, backends := range w {
		slices.SortFunc(backends, netip.Addr.Compare)
	}
	return w
}

// servedNetworks are those on which a container serves.
func servedNetworks(s *state.Service) (ids []string) {
	if s != nil {
		for _, n := range s.Networks {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// removeSandbox removes a container's network namespace.
func (e *Engine) removeSandbox(path string) error {
	e.cfg.Balancer.Forget(path)
	return e.cfg.Sandboxes.Remove(path)
}
