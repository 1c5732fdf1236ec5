package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// SpecChecker normalises a service's spec, and refuses a spec that the cluster cannot run.
type SpecChecker struct {
	records   records
	addresses Addresses
}

// Checker returns the SpecChecker with the settings of c.
func (c *Control) Checker() SpecChecker {
	return SpecChecker{records: c.records(), addresses: c.Addresses}
}

// checkOptions validates a spec's options against the rest of it and against the networks. agent.Check sees to the
// container itself, and needs the IDs of the service's networks by name, which this returns.
func (c SpecChecker) checkOptions(ctx context.Context, s *swarm.ServiceSpec, o object.Options) (ids map[string]string, err error) {
	if !o.IsSet() {
		return nil, nil
	}
	if o.Err != nil {
		return nil, invalid("service %s: %v", s.Name, o.Err)
	}
	for _, part := range []func(*swarm.ServiceSpec, object.Options) error{checkExclusive, checkJoins, checkNetworkMode, checkBindings, checkBinds} {
		if err := part(s, o); err != nil {
			return nil, err
		}
	}

	ids = map[string]string{}
	mode := string(o.Run.HostConfig.NetworkMode)
	err = c.records.cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		for _, n := range all {
			if (n.Global || n.PerHost) && (n.Spec.Name == mode || n.ID == mode) {
				return invalid("service %s: its NetworkMode is the cluster's network %s: list that among its networks", s.Name, n.Spec.Name)
			}
			if slices.Contains(networksOf(s), n.ID) {
				ids[n.Spec.Name] = n.ID
			}
		}
		return nil
	})
	return ids, err
}

func checkExclusive(s *swarm.ServiceSpec, o object.Options) error {
	what := "a fixed address"
	if o.Name != "" {
		what = "the container name " + o.Name
		if !container.ValidName(o.Name) || object.TaskOf(o.Name) != "" {
			return invalid("service %s: invalid container name %q: want two or more of [a-zA-Z0-9_.-], first a letter or digit", s.Name, o.Name)
		}
	}

	for name, e := range o.Run.Endpoints {
		if e == nil || e.IPAMConfig == nil {
			continue
		}
		if v4, v6 := e.IPAMConfig.IPv4Address, e.IPAMConfig.IPv6Address; v4.Is6() || v6.Is4() || v6.Is4In6() || v6.Zone() != "" {
			return invalid("service %s: an address on network %s is not of the family that its field names", s.Name, name)
		}
	}

	if o.Exclusive && !volumebinding.Single(s) {
		return invalid("service %s has %s, and so can run only one replica: remove that to scale it", s.Name, what)
	}
	return nil
}

func checkJoins(s *swarm.ServiceSpec, o object.Options) error {
	for _, j := range o.Joins {
		if j.Service == s.Name || !dnsName.MatchString(j.Service) {
			return invalid("service %s cannot join \"service:%s\": name another service", s.Name, j.Service)
		}
	}
	return nil
}

// checkNetworkMode refuses networks and ports for a container without a network of its own.
func checkNetworkMode(s *swarm.ServiceSpec, o object.Options) error {
	mode := o.Run.HostConfig.NetworkMode
	if slices.ContainsFunc(s.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }) {
		if mode != "" || len(o.Ports) > 0 {
			return invalid("service %s is on its hosts' own network, where it opens its ports itself: leave out NetworkMode and PortBindings", s.Name)
		}
	}

	switch {
	case !o.SharesNetwork && !mode.IsNone():
	case len(s.TaskTemplate.Networks) > 0:
		return invalid("service %s has the network mode %s, and so can be on no other network", s.Name, mode)
	case len(o.Ports) > 0 || s.EndpointSpec != nil && len(s.EndpointSpec.Ports) > 0:
		return invalid("service %s has the network mode %s, and so can publish no ports itself", s.Name, mode)
	}
	return nil
}

func checkBindings(s *swarm.ServiceSpec, o object.Options) error {
	for port, bindings := range o.Run.HostConfig.PortBindings {
		if !slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, port.Proto()) || port.Num() == 0 {
			return invalid("service %s: invalid port %q", s.Name, port)
		}
		for _, b := range bindings {
			if _, err := network.ParsePortRange(b.HostPort); err != nil && b.HostPort != "" {
				return invalid("service %s: invalid host port %q: %v", s.Name, b.HostPort, err)
			}
		}
	}

	// 0.0.0.0 and :: may both be bound, so only the spec's own ports are sure to collide.
	for _, p := range o.Ports {
		collides := func(own swarm.PortConfig) bool { return p.Collides(object.HostPort{PortConfig: own}) }
		if s.EndpointSpec != nil && slices.ContainsFunc(s.EndpointSpec.Ports, collides) {
			return invalid("service %s publishes port %d/%s twice", s.Name, p.PublishedPort, p.Protocol)
		}
	}
	return nil
}

func checkBinds(s *swarm.ServiceSpec, o object.Options) error {
	for _, m := range o.Binds {
		if m.Type != mount.TypeVolume || m.Source == "" {
			continue
		}
		if err := volume.CheckName(m.Source); err != nil {
			return fmt.Errorf("service %s cannot mount %q at %s: %w", s.Name, m.Source, m.Target, err)
		}
	}
	return nil
}

// boundPorts returns the ports that a service's options open on its replicas' hosts.
func boundPorts(s *object.Service) (out []swarm.PortConfig) {
	for _, p := range s.Options.Ports {
		out = append(out, p.PortConfig)
	}
	return out
}

// checkClaims refuses a container name or a fixed address that is another's. was is nil for a new service.
func (c SpecChecker) checkClaims(ctx context.Context, s, was *object.Service, others []*object.Service) error {
	own := s.Options
	for _, other := range others {
		theirs := other.Options
		if own.Name != "" && own.Name == theirs.Name {
			return rpcError(alreadyExists, "the container name %s is already in use by service %s", own.Name, other.Spec.Name)
		}

		for name, addrs := range own.Addresses {
			if i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return slices.Contains(theirs.Addresses[name], a) }); i >= 0 {
				return rpcError(alreadyExists, "the address %s on network %s is already in use by service %s", addrs[i], name, other.Spec.Name)
			}
		}
	}

	var before object.Options
	if was != nil {
		before = was.Options
	}

	// Its present replica gives way.
	isOwn := func(holder string) bool { return holder == before.Name || strings.HasPrefix(holder, s.Spec.Name+".") }
	for _, name := range slices.Sorted(maps.Keys(own.Addresses)) {
		for _, a := range own.Addresses[name] {
			if slices.Contains(before.Addresses[name], a) {
				continue
			}
			if err := c.addresses.CheckFixed(ctx, s, name, a, isOwn); err != nil {
				return fmt.Errorf("service %s: %w", s.Spec.Name, err)
			}
		}
	}
	return nil
}

// checkMarks validates the labels that say how to read a secret's or config's data.
func checkMarks(noun string, a swarm.Annotations, data []byte) error {
	switch {
	case object.Marked(a, api.LabelEmpty) && len(data) > 0:
		return invalid("%s %s has data: leave out the label %s", noun, a.Name, api.LabelEmpty)
	case object.Marked(a, api.LabelArchive) && noun != "config":
		return invalid("%s %s has the label %s, but only a config can be an archive", noun, a.Name, api.LabelArchive)
	}
	return nil
}

// marks are the labels that belong to the content, and so cannot change.
var marks = []string{api.LabelArchive, api.LabelEmpty}

func remarked(was, now swarm.Annotations) bool {
	return slices.ContainsFunc(marks, func(mark string) bool { return object.Marked(was, mark) != object.Marked(now, mark) })
}

// checkRunnable refuses a spec whose tasks every host would reject. A service that has such tasks already can still be scaled.
func (c SpecChecker) checkRunnable(ctx context.Context, s *swarm.ServiceSpec, o object.Options, was *object.Service) error {
	if err := checkJob(s); err != nil {
		return err
	}

	networks, err := c.checkOptions(ctx, s, o)
	if err != nil || was != nil && sameJSON(asSent(was).TaskTemplate, s.TaskTemplate) {
		return err
	}

	// A missing volume plugin only gets a warning, so that the rest of a stack deploys, as on a Swarm without the plugin.
	task := s.TaskTemplate
	task.ContainerSpec = new(*task.ContainerSpec)
	task.ContainerSpec.Mounts = slices.DeleteFunc(slices.Clone(task.ContainerSpec.Mounts), needsPlugin)

	if err := agent.Check(task, o, networks); err != nil {
		return fmt.Errorf("service %s: %w", s.Name, err)
	}
	return checkVolumes(s)
}

// prepare normalises a spec, and returns the conditions that its networks still exist.
func (c SpecChecker) prepare(ctx context.Context, spec *swarm.ServiceSpec) ([]store.Cond, error) {
	conds, err := c.networks(ctx, spec)
	if err != nil {
		return nil, err
	}
	return conds, normalise(spec)
}

// networks replaces network names with IDs, and returns the conditions that those networks still exist.
func (c SpecChecker) networks(ctx context.Context, spec *swarm.ServiceSpec) ([]store.Cond, error) {
	if len(spec.TaskTemplate.Networks) == 0 {
		return nil, nil
	}

	var conds []store.Cond
	on := slices.Clone(spec.TaskTemplate.Networks)
	err := c.records.cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		conds = nil
		for i, asked := range spec.TaskTemplate.Networks {
			n, err := pickNetwork(all, asked.Target)
			if err != nil {
				return err
			}
			on[i].Target = n.ID
			if n.Global || n.PerHost {
				conds = append(conds, n.Unchanged)
			}
		}
		return nil
	})
	if isNotFound(err) {
		err = unclassed("%s", err.Error()) // docker answers 500 here, not 404
	}

	spec.TaskTemplate.Networks = on
	return conds, err
}

// fits rejects conflicts with other services, and references to missing secrets and configs. was is nil for a new service.
func (c SpecChecker) fits(ctx context.Context, s, was *object.Service, others []*object.Service, fresh bool) error {
	if err := cmp.Or(portsFree(boundPorts(s), others), c.checkClaims(ctx, s, was, others)); err != nil {
		return err
	}
	if s.Spec.EndpointSpec != nil {
		if err := portsFree(s.Spec.EndpointSpec.Ports, others); err != nil {
			return err
		}
	}
	return c.checkReferences(ctx, s.Spec.TaskTemplate.ContainerSpec, fresh)
}

func pickNetwork(all []object.Network, ref string) (object.Network, error) {
	id, name := func(n object.Network) string { return n.ID }, func(n object.Network) string { return n.Spec.Name }
	var global, local []object.Network
	for _, n := range all {
		if n.Global || n.PerHost {
			global = append(global, n)
		} else {
			local = append(local, n)
		}
	}

	n, err := find("network", global, ref, id, name)
	if n.Spec.Ingress || ref == "ingress" && isNotFound(err) { // it exists only once a port is published
		return n, rpcError(invalidArgument, `Service cannot be explicitly attached to the ingress network "ingress"`)
	}
	if n.Spec.Name == api.EdgeNetwork {
		return n, invalid("the network %s is only for routes: a service gets there with --route, or x-routes in its file", api.EdgeNetwork)
	}
	if !isNotFound(err) {
		return n, err
	}

	if n, err := find("network", local, ref, id, name); err == nil {
		if n.Spec.Name == network.NetworkHost || n.Spec.Name == network.NetworkBridge { // their IDs differ on each host
			n.ID = n.Spec.Name
			return n, nil
		}
		return n, forbidden("The network %s cannot be used with services. Only networks scoped to the swarm can be used, "+
			"such as those created with the overlay driver.",
			n.Spec.Name)
	}
	return n, err
}
