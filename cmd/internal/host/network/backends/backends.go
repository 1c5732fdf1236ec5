// Package backends puts tasks' containers behind their service's names, addresses and ports, and takes them out again.
//
// An update loses no request because of the order here: a container receives connections only once it is ready, and is
// stopped only after every live host has confirmed that it sends none.
package backends

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/announce"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/network/ingress"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/batch"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster identifies this host.
type Cluster interface {
	Self() cluster.Node
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
}

// Config holds the dependencies of a [Backends].
type Config struct {
	Log        *slog.Logger
	Containers *inventory.Inventory
	Announcer  *announce.Announcer
	Ingress    *ingress.Ingress
	Directory  *directory.Directory
	Cluster    Cluster
	Records    Records
	Balancer   Balancer

	// InConflict reports whether another holder has an endpoint's address. Such an endpoint gets no connections.
	InConflict func(endpointID string) bool
	// ServingChanged is told when a container has begun or ended to serve.
	ServingChanged func(*inventory.Container)
	// UpdateProxy returns when this host's proxy for routes knows the present records of some networks.
	UpdateProxy func(ctx context.Context, networks []string) error
}

// Backends directs this host's connections to services.
type Backends struct {
	cfg Config
	// updates serialises the writing of rules, so that the newest state is written last.
	updates batch.Queue[[]*inventory.Container, map[*inventory.Container]error]
}

// New returns the Backends of a host.
func New(cfg Config) *Backends {
	bs := &Backends{cfg: cfg}
	bs.updates.MaxPause = maxUpdatePause
	return bs
}

const (
	// maxUpdatePause is how long the rules may wait for further changes, while many replicas start or end together.
	maxUpdatePause = 500 * time.Millisecond
	// serveTimeout bounds the wait for a host that does not answer. A restarted daemon is back by then.
	serveTimeout = 5 * time.Second
	// serveAgain is the pause before such hosts are asked again.
	serveAgain = 100 * time.Millisecond
)

// List makes the names that resolve to a service's replicas include a task's container from its next start. Clustered programs
// look for their peers, and for themselves, before they listen. As in docker, a container with a health check must pass it first.
func (bs *Backends) List(containerID string, t *object.Task) {
	c, err := bs.cfg.Containers.Find(containerID)
	if err != nil || container.NewCheck(c.Spec().Config) != nil {
		return
	}

	listed := map[string][]string{}
	for _, n := range t.Spec.Networks {
		names := append([]string{t.Name}, n.Aliases...)
		listed[n.Target] = directory.TaskNames(names)
		if t.Endpoint.Spec.Mode == swarm.ResolutionModeDNSRR {
			listed[n.Target] = append(listed[n.Target], names...)
		}
	}

	c.Op.Lock()
	defer c.Op.Unlock()
	c.Edit(func(s *state.Status) { s.Listed = listed }) // the start saves it
}

// Serve adds a task's container to its service's names, addresses and ports on all hosts. It may be called again.
// It returns when all live hosts have confirmed; missing lists the hosts that did not in time.
func (bs *Backends) Serve(ctx context.Context, containerID string, t *object.Task) (missing []string, err error) {
	c, err := bs.cfg.Containers.Find(containerID)
	if err != nil {
		return nil, err
	}
	c.Op.Lock()
	defer c.Op.Unlock()
	st := c.Status()
	if !st.Running() {
		return nil, apierror.Conflict("container %s is not running, so it cannot serve", c.ID)
	}

	c.Update(func(s *state.Status) { s.Serves, s.Listed = served(t, st.Endpoints), nil })
	bs.cfg.ServingChanged(c)
	opened := bs.openPorts(ctx, c) // before other hosts forward connections here

	networks := append(st.Serves.NetworkIDs(), c.Status().Serves.NetworkIDs()...) // it may have stopped serving the proxies
	slices.Sort(networks)
	missing, err = bs.announce(ctx, c, slices.Compact(networks))
	return missing, errors.Join(opened, err)
}

// Withdraw undoes List and Serve. It returns when no live host sends new connections to the container; open ones go on.
// It does nothing for a container that has exited. ctx ends only the wait for other hosts.
func (bs *Backends) Withdraw(ctx context.Context, containerID string) (missing []string, err error) {
	c, err := bs.cfg.Containers.Find(containerID)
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
	c.Update(func(s *state.Status) { s.Serves, s.Listed = nil, nil })
	bs.cfg.ServingChanged(c)
	missing, err = bs.announce(ctx, c, st.Serves.NetworkIDs())
	c.Draining.Store(nil)
	if st.Serves.OpensPorts() { // now that other hosts forward nothing here
		err = errors.Join(err, bs.cfg.Ingress.Forward(context.WithoutCancel(ctx)))
	}
	return missing, err
}

// served returns the service names, virtual IPs and ports that a task's container serves through its endpoints.
func served(t *object.Task, endpoints []state.Endpoint) *state.Service {
	s := &state.Service{ID: t.Service, Name: t.Name, Ports: state.ServicePorts(t.Endpoint.Ports)}
	for _, ep := range endpoints {
		if ep.Routed() && ep.NetworkID == t.Routed.Network {
			s.Networks = append(s.Networks, state.ServiceNetwork{ID: ep.NetworkID}) // without names
		}
		if ep.IsImplicit() || !ep.OnCluster() {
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

// announce applies a change of a container's service membership, here and on the other hosts. It returns the hosts that
// did not confirm in time.
func (bs *Backends) announce(ctx context.Context, c *inventory.Container, networks []string) (missing []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, serveTimeout)
	defer cancel()

	// Writing one local container's rules may fail, perhaps because it is exiting. Tell the other hosts regardless.
	err = bs.UpdateNetworks(context.WithoutCancel(ctx), networks)

	spec, st := c.Spec(), c.Status()
	records := append(bs.cfg.Announcer.Records(&spec, st.Endpoints, st.Serves), bs.cfg.Ingress.Record()...)
	for {
		// A host whose daemon is down keeps its old rules.
		missing = append(bs.cfg.Announcer.Send(ctx, records, nil), bs.cfg.Announcer.Unattended(records)...)
		if len(missing) == 0 {
			return nil, err
		}
		if !wait.Sleep(ctx, serveAgain) {
			slices.Sort(missing)
			bs.cfg.Log.Warn("some hosts have not confirmed a change of a service's tasks", "container", c.ID, "nodes", missing)
			return slices.Compact(missing), err
		}
	}
}

// Exited stops all traffic to a container that has exited, and deletes its records. The caller saves the container.
func (bs *Backends) Exited(ctx context.Context, c *inventory.Container) {
	spec, st := c.Spec(), c.Status()
	c.Edit(func(s *state.Status) { s.Serves, s.Listed = nil, nil })
	if networks := st.Serves.NetworkIDs(); len(networks) > 0 {
		if err := bs.UpdateNetworks(ctx, networks); err != nil {
			bs.cfg.Log.Error("remove an exited container from its service", "container", c.ID, "err", err)
		}
	}

	// Other hosts get the new port counts in the same message, before this host changes its own forwarding.
	var counts []cluster.Record
	if st.Serves.OpensPorts() {
		counts = bs.cfg.Ingress.Record()
	}
	bs.cfg.Announcer.Publish(ctx, counts, announce.IDs(bs.cfg.Announcer.Records(&spec, st.Endpoints, nil)))
	if counts == nil {
		return
	}

	if err := bs.cfg.Ingress.Forward(ctx); err != nil {
		bs.cfg.Log.Error("remove an exited container from its service's ports", "container", c.ID, "err", err)
	}
}

// openPorts forwards a service's ports to a container that begins to serve.
func (bs *Backends) openPorts(ctx context.Context, c *inventory.Container) error {
	if !c.Status().Serves.OpensPorts() {
		return nil
	}
	return bs.cfg.Ingress.Sync(ctx)
}
