// Package ports publishes containers' ports (-p, -P): it decides which host port leads to which endpoint, and reserves it.
//
// The mappings travel with the endpoint to its driver, which has netdriver/firewall write the rules. The ports that services
// have on all hosts are in package ingress.
package ports

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/hostfirewall"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// Config holds the dependencies of [Ports].
type Config struct {
	Catalog   *catalog.Catalog
	Allocator *portmap.Allocator
	// IsPlugin reports whether a network driver is a plugin, which publishes ports itself.
	IsPlugin func(driver string) bool
	// Relayed is whether the daemon proxies IPv6 connections to containers without IPv6.
	Relayed bool
	// HostFirewall evaluates the host's own firewall.
	HostFirewall hostfirewall.Checker
}

// Ports are the published ports of this host's containers.
type Ports struct{ cfg Config }

// New returns the Ports of a host.
func New(cfg Config) *Ports { return &Ports{cfg: cfg} }

// Requests returns the ports that a container asks to publish, sorted by number.
func Requests(s *container.Spec) ([]portmap.Request, error) {
	var out []portmap.Request
	for p, bindings := range s.HostConfig.PortBindings {
		for _, b := range bindings {
			r := portmap.Request{Proto: string(p.Proto()), HostIP: b.HostIP, ContainerPort: p.Num()}
			if b.HostPort != "" && b.HostPort != "0" {
				rng, err := network.ParsePortRange(b.HostPort)
				if err != nil {
					return nil, apierror.Invalid("invalid host port %q: %v", b.HostPort, err)
				}
				r.First, r.Last = rng.Start(), rng.End()
			}
			out = append(out, r)
		}
		if len(bindings) == 0 {
			out = append(out, portmap.Request{Proto: string(p.Proto()), ContainerPort: p.Num()})
		}
	}

	if s.HostConfig.PublishAllPorts {
		for p := range s.Config.ExposedPorts {
			if _, given := s.HostConfig.PortBindings[p]; !given {
				out = append(out, portmap.Request{Proto: string(p.Proto()), ContainerPort: p.Num()})
			}
		}
	}

	for i, r := range out {
		out[i].PrivateOnly = api.IsPrivateOnly(PortOf(r), r.HostIP)
	}

	slices.SortStableFunc(out, func(a, b portmap.Request) int {
		return cmp.Or(cmp.Compare(a.ContainerPort, b.ContainerPort), strings.Compare(a.Proto, b.Proto), cmp.Compare(a.First, b.First))
	})
	return out, nil
}

// Reserve reserves host ports for an endpoint, and returns its mappings. u releases them.
func (ps *Ports) Reserve(
	ctx context.Context, spec *container.Spec, ep state.Endpoint, reqs []portmap.Request, u *undo.Steps,
) ([]netdriver.PortMapping, error) {
	if err := ps.checkRouted(ep, reqs); err != nil {
		return nil, err
	}
	reqs, out := ps.split(ep, reqs)
	if len(reqs) == 0 {
		return out, nil
	}
	mappings, err := ps.cfg.Allocator.Reserve(ctx, spec.Name, reqs)
	if err != nil {
		return nil, fmt.Errorf("failed to set up container networking: driver failed programming external connectivity on endpoint %s (%s): %w",
			spec.Name, ep.ID, err)
	}
	u.Add(func(context.Context) { ps.cfg.Allocator.Release(spec.Name) })
	return append(out, mappings...), nil
}

// checkRouted refuses a port on one of the host's addresses where a bridge would open it to all, at the container's own address.
func (ps *Ports) checkRouted(ep state.Endpoint, reqs []portmap.Request) error {
	n := ps.cfg.Catalog.LocalByID(ep.NetworkID)
	if n == nil || n.Driver != netdriver.TypeBridge {
		return nil
	}

	for _, r := range reqs {
		ip := r.HostIP.Unmap()
		hasFamily := ip.Is4() && ep.Address.IsValid() || ip.Is6() && ep.Address6.IsValid()
		if hasFamily && !ip.IsUnspecified() && n.GatewayMode(ip.Is6()) == firewall.Routed {
			return apierror.Invalid("port %d/%s cannot be on %s alone, because the network %s is routed, and opens it to all at the "+
				"container's own address: leave out the address, or use another network", r.ContainerPort, r.Proto, ip, n.Name)
		}
	}
	return nil
}

// FirewallWarnings says how to open those of a container's ports that the host's firewall closes to all. Each warning is one line.
func (ps *Ports) FirewallWarnings(ctx context.Context, name string, endpoints []state.Endpoint) (warnings []string) {
	var published []api.HostPort
	for _, ep := range endpoints {
		if len(ep.Ports) == 0 || !ps.Reserved(&ep) {
			continue
		}
		for _, p := range ep.Ports {
			published = append(published, api.HostPort{Publisher: name, Protocol: p.Proto, Address: p.HostIP, Number: p.HostPort})
		}
	}

	closed, _ := ps.cfg.HostFirewall.Closed(ctx, published) // the repair loop logs rules that cannot be read
	return firewalled.Lines(closed)
}

// Reserved reports whether an endpoint's mappings use reserved host ports. Those of plugins and of routed networks do not.
func (ps *Ports) Reserved(ep *state.Endpoint) bool {
	return !ps.cfg.IsPlugin(ep.Driver) && !slices.ContainsFunc(ep.Ports, func(p netdriver.PortMapping) bool { return p.HostPort == 0 })
}

// split divides requests into those that need a host port, and those that the network opens without one.
func (ps *Ports) split(ep state.Endpoint, reqs []portmap.Request) (held []portmap.Request, direct []netdriver.PortMapping) {
	n := ps.cfg.Catalog.LocalByID(ep.NetworkID)
	if n != nil && n.CNI() { // the endpoint's addresses are not known yet
		return reqs, nil
	}

	// As with docker, an IPv4 host address is not forwarded to a container without IPv4.
	reqs = slices.DeleteFunc(slices.Clone(reqs), func(r portmap.Request) bool { return r.HostIP.Unmap().Is4() && !ep.Address.IsValid() })
	if n == nil {
		return reqs, nil
	}

	if ps.cfg.IsPlugin(n.Driver) { // the plugin publishes the ports itself
		for _, r := range reqs {
			direct = append(direct, netdriver.PortMapping{Proto: r.Proto, HostIP: r.HostIP, HostPort: r.First, ContainerPort: r.ContainerPort})
		}
		return nil, direct
	}

	// With macvlan and ipvlan, as on a routed bridge, ports are open at the container's own address.
	routed := n.OnWire() || !slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool {
		return n.GatewayMode(s.Prefix.Addr().Is6()) != firewall.Routed
	})

	binding, _ := netip.ParseAddr(n.Options[bridge.OptionHostBinding]) // invalid: every address
	for _, r := range reqs {
		if routed {
			direct = append(direct, netdriver.PortMapping{Proto: r.Proto, HostIP: r.HostIP, ContainerPort: r.ContainerPort})
			continue
		}
		if !r.HostIP.IsValid() && binding.IsValid() {
			r.HostIP = binding
			r.PrivateOnly = r.PrivateOnly && !binding.IsLoopback()
		}
		held = append(held, r)
	}
	return held, direct
}

// Restore reserves an endpoint's ports again after a restart of the daemon.
func (ps *Ports) Restore(name string, ep *state.Endpoint) error {
	if len(ep.Ports) == 0 || ps.cfg.IsPlugin(ep.Driver) {
		return nil
	}
	return ps.cfg.Allocator.Restore(name, ep.Ports)
}

// Rename moves the reservations of a renamed container.
func (ps *Ports) Rename(old, name string) { ps.cfg.Allocator.Rename(old, name) }

// Release frees all host ports of the container with that name.
func (ps *Ports) Release(name string) { ps.cfg.Allocator.Release(name) }
