package engine

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/dnsd"
)

const (
	// serveTimeout bounds how long a host is waited for that does not answer. One whose daemon is restarted is back by then.
	serveTimeout = 5 * time.Second
	// serveAgain is the pause before hosts are asked again that have not answered.
	serveAgain = 100 * time.Millisecond
)

// Serve has all hosts lead a service's names and addresses to a container of this host that runs one of its tasks. It returns
// when all live ones do; missing names those that have not said so in time. It may be called again.
func (e *Engine) Serve(ctx context.Context, containerID string, t *object.Task) (missing []string, err error) {
	b, err := e.find(containerID)
	if err != nil {
		return nil, err
	}
	b.op.Lock()
	defer b.op.Unlock()
	st := b.statusCopy()
	if !st.Running() {
		return nil, apierror.Conflict("container %s does not run, and can serve nobody", b.id)
	}

	e.update(b, func(s *state.Status) { s.Serves = served(t, st.Endpoints) })
	opened := e.openPorts(ctx, b) // before others send anybody here
	missing, err = e.tellServes(ctx, b, servedNetworks(b.statusCopy().Serves))
	return missing, errors.Join(opened, err)
}

// Withdraw ends what Serve began. It returns when no live host leads anybody there any more: connections that are open may go on,
// new ones go elsewhere. A container that has ended serves nobody.
func (e *Engine) Withdraw(ctx context.Context, containerID string) (missing []string, err error) {
	b, err := e.find(containerID)
	if err != nil {
		return nil, err
	}
	b.op.Lock()
	defer b.op.Unlock()
	st := b.statusCopy()
	if !st.Running() {
		return nil, nil
	}

	// Whatever makes this host spread its ports meanwhile: whom another host still hands over would be handed back, in a circle.
	b.parting.Store(st.Serves)
	e.update(b, func(s *state.Status) { s.Serves = nil })
	missing, err = e.tellServes(ctx, b, servedNetworks(st.Serves))
	b.parting.Store(nil)
	if st.Serves.OpensPorts() { // after others have stopped sending anybody here
		err = errors.Join(err, e.spreadPorts(ctx))
	}
	return missing, err
}

// endServes has this host lead nobody to a container that has ended. The others hear of it when its records go.
func (e *Engine) endServes(ctx context.Context, b *box) {
	networks := servedNetworks(b.statusCopy().Serves)
	if len(networks) == 0 {
		return
	}
	b.mu.Lock()
	b.status.Serves = nil // what follows keeps it
	b.mu.Unlock()
	if err := e.leadAll(ctx, networks); err != nil {
		e.log.Error("lead containers away from one that has ended", "container", b.id, "err", err)
	}
}

// served is what a task's container with these endpoints answers for.
func served(t *object.Task, endpoints []state.Endpoint) *state.Service {
	s := &state.Service{ID: t.Service, Name: t.Name, Ports: portsOf(t)}
	for _, ep := range endpoints {
		if ep.Key == "" || !ep.OnCluster() {
			continue // nobody else is there
		}
		n := state.ServiceNetwork{ID: ep.NetworkID, Names: []string{t.Name}}
		for _, wish := range t.Spec.Networks {
			if wish.Target == ep.NetworkID || wish.Target == ep.NetworkName {
				n.Names = append(n.Names, wish.Aliases...)
			}
		}
		if t.Endpoint.Spec.Mode != swarm.ResolutionModeDNSRR {
			n.VIP, n.VIP6 = virtualIPs(t.Endpoint.VirtualIPs, ep.NetworkID)
		}
		s.Networks = append(s.Networks, n)
	}
	return s
}

func virtualIPs(all []swarm.EndpointVirtualIP, networkID string) (v4, v6 netip.Addr) {
	for _, v := range all {
		switch a := v.Addr.Addr(); {
		case v.NetworkID != networkID || !a.IsValid():
		case a.Is4():
			v4 = a
		default:
			v6 = a
		}
	}
	return v4, v6
}

// tellServes has this host and the others act upon what a container serves, on networks where that has changed, and names those
// that have not in time.
func (e *Engine) tellServes(ctx context.Context, b *box, networks []string) (missing []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, serveTimeout)
	defer cancel()

	if err := e.leadAll(ctx, networks); err != nil {
		return nil, err
	}

	spec, st := b.specCopy(), b.statusCopy()
	records := append(e.records(&spec, st.Endpoints, st.Serves), e.ingressRecord()...)
	for {
		// A host without a daemon goes on leading its containers where it did.
		missing = append(e.announce(ctx, records, nil), e.unattended(records)...)
		if len(missing) == 0 {
			return nil, nil
		}
		select {
		case <-time.After(serveAgain):
		case <-ctx.Done():
			slices.Sort(missing)
			e.log.Warn("some hosts have not said that they know who serves", "container", b.id, "nodes", missing)
			return slices.Compact(missing), nil
		}
	}
}

// recordOf is what other hosts must know of what a container serves on a network; nil: nothing.
func recordOf(s *state.Service, networkID string) *cluster.Service {
	n, ok := s.On(networkID)
	if !ok {
		return nil
	}
	return &cluster.Service{ID: s.ID, Names: n.Names, VIP: n.VIP, VIP6: n.VIP6}
}

// namesOf are a service's names as one of its ready endpoints adds to them: the service's address, if it has one, and the
// endpoint's own as tasks.NAME. Addresses resolve back to containers alone, as with docker.
func namesOf(s *cluster.Service, own []netip.Addr) []dnsd.Host {
	if s == nil {
		return nil
	}
	var tasks []string
	for _, name := range s.Names {
		tasks = append(tasks, "tasks."+name)
	}
	lead := own
	if s.VIP.IsValid() || s.VIP6.IsValid() {
		lead = []netip.Addr{s.VIP, s.VIP6}
	}
	return []dnsd.Host{{Names: s.Names, Addrs: lead, OneWay: true}, {Names: tasks, Addrs: own, OneWay: true}}
}
