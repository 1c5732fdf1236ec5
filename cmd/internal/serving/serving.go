// Package serving puts tasks' containers behind their service's names, addresses and ports, and takes them out again.
//
// An update loses no request because of the order here: a container receives connections only once it is ready, and is
// stopped only after every live host has confirmed that it sends none.
package serving

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/apierror"
	"github.com/minictl/minictl/cmd/internal/ingress"
	"github.com/minictl/minictl/cmd/internal/inventory"
	"github.com/minictl/minictl/cmd/internal/publish"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/state"
)

// Cluster identifies this host.
type Cluster interface {
	Self() cluster.Node
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// Config is what a [Serving] is built from.
type Config struct {
	Log        *slog.Logger
	Containers *inventory.Inventory
	Publisher  *publish.Publisher
	Ingress    *ingress.Ingress
	Cluster    Cluster
	Records    Records
	Balancer   Balancer

	// InConflict reports whether another holder has an endpoint's address. Such an endpoint gets no connections.
	InConflict func(endpointID string) bool
}

// Serving directs this host's connections to services.
type Serving struct {
	cfg Config
	mu  sync.Mutex // serialises updates of the rules, so that the newest state is written last
}

// New returns the Serving of a host.
func New(cfg Config) *Serving { return &Serving{cfg: cfg} }

const (
	// serveTimeout bounds the wait for a host that does not answer. A restarted daemon is back by then.
	serveTimeout = 5 * time.Second
	// serveAgain is the pause before such hosts are asked again.
	serveAgain = 100 * time.Millisecond
)

// Serve adds a task's container to its service's names, addresses and ports on all hosts. It may be called again.
// It returns when all live hosts have confirmed; missing lists those that did not in time.
func (sv *Serving) Serve(ctx context.Context, containerID string, t *object.Task) (missing []string, err error) {
	c, err := sv.cfg.Containers.Find(containerID)
	if err != nil {
		return nil, err
	}
	c.Op.Lock()
	defer c.Op.Unlock()
	st := c.Status()
	if !st.Running() {
		return nil, apierror.Conflict("container %s is not running, so it cannot serve", c.ID)
	}

	c.Update(func(s *state.Status) { s.Serves = served(t, st.Endpoints) })
	opened := sv.openPorts(ctx, c) // before other hosts forward connections here
	missing, err = sv.announce(ctx, c, c.Status().Serves.NetworkIDs())
	return missing, errors.Join(opened, err)
}

// Withdraw undoes Serve. It returns when no live host sends new connections to the container; open ones go on.
// It does nothing for a container that has exited. ctx ends only the wait for other hosts.
func (sv *Serving) Withdraw(ctx context.Context, containerID string) (missing []string, err error) {
	c, err := sv.cfg.Containers.Find(containerID)
	if err != nil {
		return nil, err
	}
	c.Op.Lock()
	defer c.Op.Unlock()
	st := c.Status()
	if !st.Running() {
		return nil, nil
	}

	// Until all hosts have confirmed, connections that they still forward must be accepted here. Forwarded back, they
	// would loop.
	c.Draining.Store(st.Serves)
	c.Update(func(s *state.Status) { s.Serves = nil })
	missing, err = sv.announce(ctx, c, st.Serves.NetworkIDs())
	c.Draining.Store(nil)
	if st.Serves.OpensPorts() { // now that other hosts forward nothing here
		err = errors.Join(err, sv.cfg.Ingress.Forward(context.WithoutCancel(ctx)))
	}
	return missing, err
}

// served returns what a task's container serves with these endpoints.
func served(t *object.Task, endpoints []state.Endpoint) *state.Service {
	s := &state.Service{ID: t.Service, Name: t.Name, Ports: portsOf(t)}
	for _, ep := range endpoints {
		if ep.Key == "" || !ep.OnCluster() {
			continue // services exist only on the cluster's networks
		}
		n := state.ServiceNetwork{ID: ep.NetworkID, Names: []string{t.Name}}
		for _, attachment := range t.Spec.Networks {
			if attachment.Target == ep.NetworkID || attachment.Target == ep.NetworkName {
				n.Names = append(n.Names, attachment.Aliases...)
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

// announce applies a change in what a container serves, here and on the other hosts. It returns those that did not confirm in
// time.
func (sv *Serving) announce(ctx context.Context, c *inventory.Container, networks []string) (missing []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, serveTimeout)
	defer cancel()

	if err := sv.UpdateNetworks(context.WithoutCancel(ctx), networks); err != nil {
		return nil, err
	}

	spec, st := c.Spec(), c.Status()
	records := append(sv.cfg.Publisher.Records(&spec, st.Endpoints, st.Serves), sv.cfg.Ingress.Record()...)
	for {
		// A host whose daemon is down keeps its old rules.
		missing = append(sv.cfg.Publisher.Send(ctx, records, nil), sv.cfg.Publisher.Unattended(records)...)
		if len(missing) == 0 {
			return nil, nil
		}
		select {
		case <-time.After(serveAgain):
		case <-ctx.Done():
			slices.Sort(missing)
			sv.cfg.Log.Warn("some hosts have not confirmed a change of a service's tasks", "container", c.ID, "nodes", missing)
			return slices.Compact(missing), nil
		}
	}
}

// portsOf returns the ports that a task serves on all hosts.
func portsOf(t *object.Task) []state.ServicePort {
	var out []state.ServicePort
	for _, p := range t.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out = append(out, state.ServicePort{
				Proto:     strings.ToLower(cmp.Or(string(p.Protocol), "tcp")),
				Published: uint16(p.PublishedPort),
				Target:    uint16(p.TargetPort),
			})
		}
	}
	return out
}

// Exited stops all traffic to a container that has exited, and deletes its records. The caller saves the container.
func (sv *Serving) Exited(ctx context.Context, c *inventory.Container) {
	spec, st := c.Spec(), c.Status()
	c.Edit(func(s *state.Status) { s.Serves = nil })
	if networks := st.Serves.NetworkIDs(); len(networks) > 0 {
		if err := sv.UpdateNetworks(ctx, networks); err != nil {
			sv.cfg.Log.Error("remove an exited container from its service", "container", c.ID, "err", err)
		}
	}

	// Other hosts get the new port counts in the same message, before this host changes its own forwarding.
	var counts []cluster.Record
	if st.Serves.OpensPorts() {
		counts = sv.cfg.Ingress.Record()
	}
	sv.cfg.Publisher.Publish(ctx, counts, publish.IDs(sv.cfg.Publisher.Records(&spec, st.Endpoints, nil)))
	if counts == nil {
		return
	}

	if err := sv.cfg.Ingress.Forward(ctx); err != nil {
		sv.cfg.Log.Error("remove an exited container from its service's ports", "container", c.ID, "err", err)
	}
}

// openPorts forwards a service's ports to a container that begins to serve.
func (sv *Serving) openPorts(ctx context.Context, c *inventory.Container) error {
	if !c.Status().Serves.OpensPorts() {
		return nil
	}
	return sv.cfg.Ingress.Sync(ctx)
}
