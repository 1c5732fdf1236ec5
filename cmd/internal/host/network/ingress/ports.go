package ingress

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/portmap"
)

// openPort is a port that a service publishes on every host.
type openPort struct {
	proto string
	port  uint16
}

func (p openPort) String() string { return fmt.Sprintf("%d/%s", p.port, p.proto) }

// wantedPort is what a service asks of its port.
type wantedPort struct {
	service     string // name
	family      netdriver.Family
	privateOnly bool
}

// heldPort is the state of a service's port on this host.
type heldPort struct {
	wantedPort
	taken string // the error of reserving the port, or ""
}

// hostIPs returns the addresses on which the port is reserved. An invalid one stands for both families.
func (w wantedPort) hostIPs() []netip.Addr {
	switch w.family {
	case netdriver.IPv4:
		return []netip.Addr{netip.IPv4Unspecified()}
	case netdriver.IPv6:
		// The relay connects over IPv4, where it must not meet another program. A socket of its own refuses IPv4 clients.
		return []netip.Addr{netip.IPv6Unspecified(), netip.IPv4Unspecified()}
	}
	return []netip.Addr{{}}
}

// owner returns the name under which the port is reserved.
func (h heldPort) owner(p openPort) string { return fmt.Sprintf("service %s (%s)", h.service, p) }

// servicePorts returns the published ports, each with what its service asks of it.
func (in *Ingress) servicePorts(ctx context.Context) (map[openPort]wantedPort, error) {
	all, err := in.services.Services(ctx, in.cfg.Store, false)
	if err != nil {
		return nil, err
	}
	out := map[openPort]wantedPort{}
	for _, s := range all {
		for _, p := range s.Endpoint.Ports {
			if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
				key := openPort{cmp.Or(string(p.Protocol), "tcp"), uint16(p.PublishedPort)}
				out[key] = wantedPort{service: s.Spec.Name, family: state.FamilyOf(p), privateOnly: p.IsPrivateOnly()}
			}
		}
	}
	return out, nil
}

// portsRetryDelay is the pause after a failure to open ports.
const portsRetryDelay = 5 * time.Second

// Run follows the services' ports, and the hosts that have tasks for them, until ctx ends.
func (in *Ingress) Run(ctx context.Context) {
	services, err := in.cfg.Store.Watch(ctx, object.KeyService)
	if err != nil {
		return // the cluster is closed
	}
	networks, err := in.cfg.Store.Watch(ctx, catalog.KeyNetwork) // the ingress network may be replaced
	if err != nil {
		return
	}

	// After a reboot the other hosts drop this endpoint's packets until they have its record again, and Sync may wait for a leader.
	in.cfg.Announcer.Publish(ctx, in.Record(), nil)

	for {
		var again <-chan time.Time
		switch err := in.Sync(ctx); {
		case err == nil && len(in.ClosedPorts()) > 0: // nothing announces that another program has released a port
			again = time.After(portsRetryDelay)
		case err == nil || ctx.Err() != nil:
		case errors.Is(err, errNoNetwork): // Sync has waited, and goes on waiting; the managers report why they cannot create it
			in.wake.Send()
		default:
			in.cfg.Log.Warn("services' ports are not open on this host yet, will retry", "err", err)
			again = time.After(portsRetryDelay)
		}

		in.cfg.Announcer.Publish(ctx, in.Record(), nil)

		select {
		case _, open := <-services:
			if !open {
				services = nil
			}
		case _, open := <-networks:
			if !open {
				networks = nil
			}
		case <-in.wake:
		case <-in.rerouted:
			_, _ = in.cfg.Mesh.Repair(ctx) // after a failure Sync tries again, and reports it
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// Sync opens the services' ports on this host. It joins the ingress network when the first port is published, and stays there
// until the network is removed.
func (in *Ingress) Sync(ctx context.Context) error {
	if in.cfg.Mesh == nil {
		return nil
	}

	wanted, err := in.servicePorts(ctx)
	if err != nil {
		return err
	}

	switch {
	case !in.cfg.Cluster.Clustered():
		return in.Leave(ctx)
	case len(wanted) == 0 && !in.serving():
		return nil
	case len(wanted) == 0:
		removed, err := in.networkRemoved(ctx)
		if err != nil { // Run must retry, because no store change may follow
			return err
		}
		if removed {
			return errors.Join(in.Leave(ctx), in.takePorts(ctx, nil), in.relayPorts(nil))
		}
	}

	switch err := in.join(ctx); {
	case errors.Is(err, errNoPorts): // the last port was just removed, which will wake Run
		return nil
	case err != nil:
		return err
	}
	return in.takePorts(ctx, wanted)
}

// takePorts reserves the ports and forwards them.
func (in *Ingress) takePorts(ctx context.Context, wanted map[openPort]wantedPort) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.holdPorts(ctx, wanted)
	return in.forward(ctx, wanted)
}

func sortedPorts[T any](m map[openPort]T) []openPort {
	return slices.SortedFunc(maps.Keys(m), func(a, b openPort) int { return cmp.Or(cmp.Compare(a.port, b.port), cmp.Compare(a.proto, b.proto)) })
}

// holdPorts reserves the services' ports on this host, and releases ports that are no longer wanted. A port that is in
// use is retried on the next call. in.mu must be held.
func (in *Ingress) holdPorts(ctx context.Context, wanted map[openPort]wantedPort) {
	held := in.ports
	for p, h := range held {
		if wanted[p] != h.wantedPort {
			in.cfg.Allocator.ReleasePort(h.owner(p), p.proto, p.port)
			delete(held, p)
		}
	}

	for _, p := range sortedPorts(wanted) {
		was, known := held[p]
		if known && was.taken == "" {
			continue
		}
		h := heldPort{wantedPort: wanted[p]}
		var requests []portmap.Request
		for _, ip := range h.hostIPs() {
			requests = append(requests, portmap.Request{Proto: p.proto, HostIP: ip, First: p.port, Last: p.port})
		}
		if _, err := in.cfg.Allocator.Reserve(ctx, h.owner(p), requests); err != nil {
			if h.taken = err.Error(); h.taken != was.taken {
				in.cfg.Log.Warn("a service's port is taken on this host, and open on the others", "service", h.service, "port", p.String(), "err", err)
			}
		}
		held[p] = h
	}
}

// ClosedPorts returns the services' ports that another program or container holds on this host.
func (in *Ingress) ClosedPorts() []object.ClosedPort {
	in.mu.Lock()
	defer in.mu.Unlock()
	var out []object.ClosedPort
	for _, p := range sortedPorts(in.ports) {
		if h := in.ports[p]; h.taken != "" {
			out = append(out, object.ClosedPort{Service: h.service, Port: p.String(), Why: h.taken})
		}
	}
	return out
}

// Warnings lists the closed ports for docker info.
func (in *Ingress) Warnings() []string {
	var out []string
	for _, p := range in.ClosedPorts() {
		out = append(out, fmt.Sprintf("WARNING: port %s of service %s is not open on this host, only on the others: %s",
			p.Port, p.Service, p.Why))
	}
	return out
}
