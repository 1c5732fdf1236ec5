package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/portmap"
)

// openPort is a port that every host has for a service.
type openPort struct {
	proto string
	port  uint16
}

func (p openPort) String() string { return fmt.Sprintf("%d/%s", p.port, p.proto) }

// heldPort says for which service a port is open, and why it is not open on this host.
type heldPort struct{ service, taken string }

// owner is who holds the port in the words of portmap's refusals. Each has its own, so that one can go without the others.
func (h heldPort) owner(p openPort) string { return fmt.Sprintf("service %s (%s)", h.service, p) }

// servicePorts are the ports that services have on all hosts, by the services' names.
func (e *Engine) servicePorts(ctx context.Context) (map[openPort]string, error) {
	all, err := object.Services(ctx, e.cl.Store(), false)
	if err != nil {
		return nil, err
	}
	out := map[openPort]string{}
	for _, s := range all {
		for _, p := range s.Endpoint.Ports {
			if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
				out[openPort{cmp.Or(string(p.Protocol), "tcp"), uint16(p.PublishedPort)}] = s.Spec.Name
			}
		}
	}
	return out, nil
}

// portsAgain is the pause after a failure to open ports.
const portsAgain = 5 * time.Second

// portLoop follows the services' ports, and the hosts that have containers for them.
func (e *Engine) portLoop() {
	services, err := e.cl.Store().Watch(e.ctx, object.KeyService)
	if err != nil {
		return // the cluster is closed
	}

	for {
		var again <-chan time.Time
		if err := e.followPorts(e.ctx); err != nil && e.ctx.Err() == nil {
			e.log.Warn("services' ports are not open on this host yet, trying on", "err", err)
			again = time.After(portsAgain)
		}

		if records := e.ingressRecord(); records != nil {
			e.publish(e.ctx, records, nil)
		}

		select {
		case _, open := <-services:
			if !open {
				services = nil
			}
		case <-e.ingress.wake:
		case <-again:
		case <-e.ctx.Done():
			return
		}
	}
}

// followPorts has this host take part as soon as a service has a port on all hosts. It does not tell the others.
func (e *Engine) followPorts(ctx context.Context) error {
	if e.cfg.Mesh == nil {
		return nil
	}

	wanted, err := e.servicePorts(ctx)
	if err != nil {
		return err
	}

	switch {
	case !e.cl.Clustered():
		e.ingress.mu.Lock()
		defer e.ingress.mu.Unlock()
		return e.leaveIngress(ctx)
	case len(wanted) == 0 && e.ingress.endpoint.Load() == nil:
		return nil
	}

	if err := e.joinIngress(ctx); err != nil {
		return err
	}
	return e.takePorts(ctx, wanted)
}

// takePorts has this host hold the services' ports, and lead what comes there.
func (e *Engine) takePorts(ctx context.Context, wanted map[openPort]string) error {
	e.ingress.mu.Lock()
	defer e.ingress.mu.Unlock()
	e.holdPorts(ctx, wanted)
	return e.spread(ctx, wanted)
}

// openPorts has this host lead connections to a container that begins to serve.
func (e *Engine) openPorts(ctx context.Context, b *box) error {
	if !b.statusCopy().Serves.OpensPorts() {
		return nil
	}
	return e.followPorts(ctx)
}

// closePorts has nobody led to a container that has ended: the others hear of that together with the end of its records, and then
// this host acts upon it.
func (e *Engine) closePorts(ctx context.Context, b *box, served *state.Service, records []string) {
	var ports []cluster.Record
	if served.OpensPorts() {
		b.mu.Lock()
		b.status.Serves = nil // what follows keeps it
		b.mu.Unlock()
		ports = e.ingressRecord()
	}
	e.publish(ctx, ports, records)
	if ports == nil {
		return
	}
	if err := e.spreadPorts(ctx); err != nil {
		e.log.Error("lead clients away from a container that has ended", "container", b.id, "err", err)
	}
}

// followIngress has this host act upon what others say of their ports.
func (e *Engine) followIngress(ctx context.Context, networks []string) error {
	if ep := e.ingress.endpoint.Load(); ep == nil || !slices.Contains(networks, ep.NetworkID) {
		return nil
	}
	return e.spreadPorts(ctx)
}

// spreadPorts has this host lead connections by what is known now. Without an endpoint on ingress there is nothing to lead.
func (e *Engine) spreadPorts(ctx context.Context) error {
	if e.ingress.endpoint.Load() == nil {
		return nil
	}
	wanted, err := e.servicePorts(ctx)
	if err != nil {
		return err
	}
	e.ingress.mu.Lock()
	defer e.ingress.mu.Unlock()
	return e.spread(ctx, wanted)
}

// spread does it; e.ingress.mu is held.
func (e *Engine) spread(ctx context.Context, wanted map[openPort]string) error {
	ep := e.ingress.endpoint.Load()
	if ep == nil {
		return nil
	}

	n, err := e.findIngress(ctx, false)
	if err != nil {
		return err
	}

	w := mesh.Wish{Interface: ep.Interface, Self: mesh.Host{Addresses: addrsOf(ep.Addresses()), MAC: ep.HardwareAddr()}}
	for _, s := range n.Subnets {
		w.Subnets = append(w.Subnets, s.Prefix)
	}

	if s, ok := e.driver(n).(netdriver.Sizer); ok {
		if w.MTU, err = s.MTU(n.ForDriver()); err != nil {
			return err
		}
	}

	here := e.portTargets(true)
	ports := map[openPort]*mesh.Port{}
	for p := range wanted {
		ports[p] = &mesh.Port{Proto: p.proto, Port: p.port, Here: here[p], Taken: e.ingress.ports[p].taken != ""}
	}

	for _, r := range e.cl.Records(n.ID) {
		mac, err := net.ParseMAC(r.MAC)
		if r.Owner == e.cl.Self().ID || err != nil {
			continue
		}
		host := mesh.Host{Addresses: addrsOf(r.Addresses()), MAC: mac, Own: e.addressesOf(r.Owner)}
		w.Others = append(w.Others, host)
		for _, c := range r.Ports {
			if p := ports[openPort{c.Proto, c.Port}]; p != nil && r.Alive {
				p.Others = append(p.Others, mesh.Count{Host: host.Addresses[0], Four: c.Four, Six: c.Six})
			}
		}
	}

	for _, p := range sortedPorts(ports) {
		w.Ports = append(w.Ports, *ports[p])
	}
	return errors.Join(e.cfg.Mesh.Set(ctx, w), e.relayPorts(w.Ports))
}

func sortedPorts[T any](m map[openPort]T) []openPort {
	return slices.SortedFunc(maps.Keys(m), func(a, b openPort) int { return cmp.Or(cmp.Compare(a.port, b.port), cmp.Compare(a.proto, b.proto)) })
}

// addressesOf are a member's addresses, from which its own programs' and containers' connections come.
func (e *Engine) addressesOf(id cluster.NodeID) []netip.Addr {
	for _, m := range e.cl.Members() {
		if m.ID == id {
			return slices.DeleteFunc([]netip.Addr{m.DataPath, m.Addr.Addr()}, func(a netip.Addr) bool { return !a.IsValid() })
		}
	}
	return nil
}

// holdPorts takes the services' ports on this host, so that nobody else does, and gives back those that no service has. One that
// something else has is tried again the next time.
func (e *Engine) holdPorts(ctx context.Context, wanted map[openPort]string) {
	if e.ingress.ports == nil {
		e.ingress.ports = map[openPort]heldPort{}
	}

	held := e.ingress.ports
	for p, h := range held {
		if wanted[p] != h.service {
			e.cfg.Ports.Release(h.owner(p))
			delete(held, p)
		}
	}

	for _, p := range sortedPorts(wanted) {
		was, known := held[p]
		if known && was.taken == "" {
			continue
		}
		h := heldPort{service: wanted[p]}
		if _, err := e.cfg.Ports.Reserve(ctx, h.owner(p), []portmap.Request{{Proto: p.proto, First: p.port, Last: p.port}}); err != nil {
			if h.taken = err.Error(); h.taken != was.taken {
				e.log.Warn("a service's port is taken on this host, and open on the others", "service", h.service, "port", p.String(), "err", err)
			}
		}
		held[p] = h
	}
}

// relayPorts has this process lead connections that no rule can: those from ::1, and by IPv6 to containers without it.
func (e *Engine) relayPorts(ports []mesh.Port) error {
	if !e.cfg.Defaults.Relayed {
		return nil
	}
	var errs []error
	for _, p := range ports {
		key := openPort{p.Proto, p.Port}
		var targets []portmap.Target
		if !p.Taken && p.Proto != "sctp" && len(p.Here)+len(p.Others) > 0 {
			to := netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), p.Port) // from where rules lead on
			targets = []portmap.Target{{Proto: p.Proto, HostPort: p.Port, To: to}}
		}
		errs = append(errs, e.cfg.Ports.Relay(e.ingress.ports[key].owner(key), targets))
	}
	return errors.Join(errs...)
}

// ClosedPorts are the services' ports that something else has on this host.
func (e *Engine) ClosedPorts() []object.ClosedPort {
	e.ingress.mu.Lock()
	defer e.ingress.mu.Unlock()
	var out []object.ClosedPort
	for _, p := range sortedPorts(e.ingress.ports) {
		if h := e.ingress.ports[p]; h.taken != "" {
			out = append(out, object.ClosedPort{Service: h.service, Port: p.String(), Why: h.taken})
		}
	}
	return out
}

// takenPorts say the same to who looks at this host.
func (e *Engine) takenPorts() []string {
	var out []string
	for _, p := range e.ClosedPorts() {
		out = append(out, fmt.Sprintf("WARNING: port %s of service %s is not open on this host, only on the others: %s", p.Port, p.Service, p.Why))
	}
	return out
}

// portTargets are the containers of this host that serve ports, as the host reaches them. With parting, they include those that other
// hosts are being told to send nobody to.
func (e *Engine) portTargets(parting bool) map[openPort][]netip.AddrPort {
	out := map[openPort][]netip.AddrPort{}
	for _, b := range e.all() {
		st := b.statusCopy()
		serves := st.Serves
		if serves == nil && parting {
			serves = b.parting.Load()
		}
		if !st.Running() || serves == nil {
			continue
		}
		for _, p := range serves.Ports {
			key := openPort{p.Proto, p.Published}
			for _, a := range reachedAt(st.Endpoints) {
				out[key] = append(out[key], netip.AddrPortFrom(a, p.Target))
			}
		}
	}

	for _, list := range out {
		slices.SortFunc(list, netip.AddrPort.Compare)
	}
	return out
}

// reachedAt are the addresses by which the host reaches a container whose answers come back by the host: those of the bridges
// that give its default routes.
func reachedAt(endpoints []state.Endpoint) []netip.Addr {
	var out []netip.Addr
	for _, ep := range endpoints {
		if ep.Driver != netdriver.TypeBridge {
			continue
		}
		if ep.Default && ep.Address.IsValid() {
			out = append(out, ep.Address.Addr())
		}
		if ep.Default6 && ep.Address6.IsValid() {
			out = append(out, ep.Address6.Addr())
		}
	}
	return out
}

// portCounts are what other hosts hear of portTargets.
func (e *Engine) portCounts() []cluster.Port {
	here := e.portTargets(false)
	var out []cluster.Port
	for _, p := range sortedPorts(here) {
		c := cluster.Port{Proto: p.proto, Port: p.port}
		for _, t := range here[p] {
			if t.Addr().Is4() {
				c.Four++
			} else {
				c.Six++
			}
		}
		out = append(out, c)
	}
	return out
}

// portsOf are the ports that a task's container serves on all hosts.
func portsOf(t *object.Task) []state.ServicePort {
	var out []state.ServicePort
	for _, p := range t.Endpoint.Ports {
		if p.PublishMode != swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out = append(out, state.ServicePort{Proto: strings.ToLower(cmp.Or(string(p.Protocol), "tcp")), Published: uint16(p.PublishedPort), Target: uint16(p.TargetPort)})
		}
	}
	return out
}
