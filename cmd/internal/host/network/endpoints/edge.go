package endpoints

import (
	"context"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// The edge network connects the reverse proxies to replicas. Like an endpoint on the gateway bridge, a replica's edge
// endpoint has no entry in Spec.Networks. So it has no DNS names and no line in /etc/hosts, does not enable the
// embedded resolver, and is not among the networks that inspect shows to other proxies.

// edgeInterface is the name of the edge endpoint's interface. It does not affect the numbering of ethN.
const edgeInterface = "mc-edge"

// SetEdge lets the proxies reach a container on some ports, now or from its next start. The zero Edge takes it off their network.
func (e *Endpoints) SetEdge(ctx context.Context, ref string, edge container.Edge) error {
	c, err := e.cfg.Containers.Find(ref)
	if err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	if err := mayChange(c, ref); err != nil {
		return err
	}

	old, st := c.Spec(), c.Status()
	ep, _ := edgeEndpoint(st.Endpoints)
	if old.Edge.Equal(edge) && (!st.Running() || edge.Equal(container.Edge{Network: ep.NetworkID, Ports: ep.Answers})) {
		return nil
	}
	if edge.Network != "" {
		if _, err := e.cfg.Catalog.Find(ctx, edge.Network); err != nil {
			return err
		}
	}

	next := old
	next.Edge = edge
	if err := e.changeNetworks(ctx, c, &old, &next, st.Running(), func(*undo.Steps) error { return nil }); err != nil {
		return err
	}
	return e.setAnswers(ctx, c, edge.Ports)
}

// setAnswers changes the ports of a container's endpoint on the edge network, if it has one. c.Op must be held.
func (e *Endpoints) setAnswers(ctx context.Context, c *inventory.Container, ports []uint16) error {
	st := c.Status()
	ep, i := edgeEndpoint(st.Endpoints)
	if i < 0 || slices.Equal(ep.Answers, ports) {
		return nil
	}

	ep.Answers = ports
	sb := netdriver.Sandbox{ID: c.ID, Path: st.SandboxPath}
	if err := e.join(ctx, e.cfg.Networks.Reader.NetworkOf(ctx, ep), &ep, sb, nil); err != nil {
		return err
	}
	c.Update(func(s *state.Status) { s.Endpoints[i] = ep })
	return nil
}

// EdgeAddress returns a replica's address on the edge network. It is invalid if there is none.
func (e *Endpoints) EdgeAddress(ref string) netip.Addr {
	c, err := e.cfg.Containers.Find(ref)
	if err != nil {
		return netip.Addr{}
	}

	ep, _ := edgeEndpoint(c.Status().Endpoints)
	return ep.Address.Addr()
}

// edgeEndpoint returns a replica's endpoint on the edge network, and its index or -1.
func edgeEndpoint(all []state.Endpoint) (state.Endpoint, int) {
	i := slices.IndexFunc(all, func(ep state.Endpoint) bool { return ep.Routed() })
	if i < 0 {
		return state.Endpoint{}, i
	}
	return all[i], i
}

// planEdge returns the plan for a replica's edge endpoint. It returns nil if the spec asks for none, or if the edge
// network has been removed.
func planEdge(spec *container.Spec, all []*catalog.Network) []endpointPlan {
	i := slices.IndexFunc(all, func(n *catalog.Network) bool { return n.Edge && n.ID == spec.Edge.Network })
	if i < 0 {
		return nil
	}
	return []endpointPlan{{network: all[i], iface: edgeInterface}}
}

// checkEdge refuses an explicit attachment to the edge network, unless the container is a proxy.
func checkEdge(spec *container.Spec, n *catalog.Network) error {
	if _, proxy := spec.Config.Labels[api.LabelEdgeProxy]; n.Edge && !proxy {
		return apierror.Forbidden("network %s is not manually attachable: a service gets there with --route, or x-routes in its file", n.Name)
	}
	return nil
}
