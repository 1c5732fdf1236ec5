package survey

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver/nl"
)

// maxPorts bounds the ports of a service that are traced when none is named: a range may have thousands.
const maxPorts = 8

// toPublished traces connections to a service's published port on every host. Port 0 is all.
func (t *tracer) toPublished(ctx context.Context, name string, port uint16) error {
	found, err := t.s.listServices(ctx, named(name))
	if err != nil {
		return err
	}
	if len(found) == 0 && t.s.isRouted(ctx, name) {
		return t.toSite(ctx)
	}
	if len(found) == 0 {
		t.step("service "+name, "", doctor.NoService(name))
		return nil
	}

	service, onWorker := found[0], t.s.cluster.Self().IsWorker()
	if onWorker && len(service.Replicas) > 0 && (len(service.Ports) == 0 || port != 0 && !service.Publishes(port)) {
		return unseenError(fmt.Sprintf("%s publishes no such TCP port here, though it may on another host.", name))
	}
	if !t.checkReplicas(service) || !t.step("published TCP ports", strconv.Itoa(len(service.Ports)), service.CheckPublished(port)) {
		return nil
	}

	facts, err := t.hosts()
	if err != nil || !t.step("hosts", "", broken(facts)) {
		return err
	}

	ports := slices.DeleteFunc(slices.Clone(service.Ports), func(p doctor.PublishedPort) bool { return port != 0 && p.Published != port })
	if port == 0 && len(ports) > maxPorts {
		t.skip(fmt.Sprintf("%d more ports", len(ports)-maxPorts), "name one as "+name+":PORT")
		ports = ports[:maxPorts]
	}

	traces := planPorts(service, ports, t.s.cluster.Members())
	if len(traces) == 0 {
		t.skip("connections from the hosts", "the port is closed to their addresses")
		return nil
	}
	if traces, err = t.checkFirewalls(ctx, traces); err != nil {
		return err
	}
	if onWorker {
		return t.fromHere(ctx, traces)
	}

	for i, err := range t.s.tracePorts(ctx, traces) {
		what := fmt.Sprintf("from %s to %s:%d", traces[i].Client, traces[i].Entry, traces[i].Port.Published)
		if err != nil {
			t.skip(what, err.Error())
			continue
		}
		t.step(what, "", traces[i].Check())
	}
	return nil
}

// checkMesh traces one forwarded connection through each host, and one to each host with replicas. It reports only
// faults of the forwarding, because a port may be firewalled on purpose.
func (t *tracer) checkMesh(ctx context.Context) {
	const what = "forwarded ports"
	services, err := t.s.listServices(ctx, func(swarm.Service) bool { return true })
	if err != nil {
		t.skip(what, err.Error())
		return
	}

	var traces []doctor.PortTrace
	through, to := map[string]bool{}, map[string]bool{}
	for _, service := range services {
		if len(service.Replicas) == 0 || len(service.Ports) == 0 || service.Ports[0].Host != "" {
			continue
		}
		for _, tr := range planPorts(service, service.Ports[:1], t.s.cluster.Members()) {
			if last := service.Replicas[0].Host; !service.RunsOn(tr.Entry) && !(through[tr.Entry] && to[last]) {
				traces, through[tr.Entry], to[last] = append(traces, tr), true, true
			}
		}
	}
	if len(traces) == 0 {
		return
	}

	if err := cmp.Or(t.s.tracePorts(ctx, traces)...); err != nil {
		t.skip(what, err.Error())
		return
	}

	var findings []api.Finding
	for _, tr := range traces {
		findings = append(findings, tr.Check()...)
	}
	if !slices.ContainsFunc(traces, func(tr doctor.PortTrace) bool { return tr.Contact == doctor.Answered || len(tr.Passed) > 0 }) {
		t.skip(what, "the hosts cannot connect to each other's published ports")
		return
	}
	t.step(what, "", slices.DeleteFunc(findings, func(f api.Finding) bool {
		return !problem.PortForwarding.Is(f) && !problem.ReturnPath.Is(f)
	}))
}

// planPorts returns a trace for each port on each host that has it. The client is a host without a replica if possible,
// since only its connections are treated like an outside client's. A host that only dials out is its own client and nobody else's:
// no other reaches it, and its router changes the port by which a connection is traced.
func planPorts(service doctor.Service, ports []doctor.PublishedPort, members []cluster.Member) (out []doctor.PortTrace) {
	members = slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool { return m.Witness || !m.Alive() })
	for _, entry := range members {
		client := entry
		for _, m := range members {
			if m.ID != entry.ID && !m.DialOut && !entry.DialOut && (client.ID == entry.ID || !service.RunsOn(m.Name)) {
				client = m
			}
		}

		for _, p := range ports {
			if (p.Host == "" || p.Host == entry.Name) && p.Answers(client.Addr.Addr()) {
				out = append(out, doctor.PortTrace{Service: service, Port: p, Client: client.Name, Entry: entry.Name})
			}
		}
	}
	return out
}

// tracePorts fills in the traces, and returns an error or nil for each.
func (s *Survey) tracePorts(ctx context.Context, traces []doctor.PortTrace) []error {
	errs := make([]error, len(traces))
	var g errgroup.Group
	g.SetLimit(32)
	for i := range traces {
		g.Go(func() error {
			errs[i] = s.tracePort(ctx, &traces[i])
			return nil
		})
	}
	_ = g.Wait()
	return errs
}

// tracePort has the client connect. If that fails, the hosts' connection tracking tells how far the connection came.
func (s *Survey) tracePort(ctx context.Context, tr *doctor.PortTrace) error {
	conn, err := ask(ctx, s, callConnect, s.member(tr.Client).ID, connectRequest{tr.Service.Name, tr.Entry, tr.Port.Published})
	if err != nil {
		return fmt.Errorf("ask %s: %w", tr.Client, err)
	}
	if tr.Contact = conn.Contact; tr.Contact == doctor.Answered || s.cluster.Self().IsWorker() {
		return nil
	}

	for _, m := range s.cluster.Members() {
		if m.Name != tr.Entry && !tr.Service.RunsOn(m.Name) {
			continue
		}
		passed, err := ask(ctx, s, callPassed, m.ID, conn)
		if err != nil {
			return fmt.Errorf("ask %s: %w", m.Name, err)
		}
		if passed {
			tr.Passed = append(tr.Passed, m.Name)
		}
	}

	for _, r := range tr.Service.Replicas {
		// A reset deletes the connection's entries, so after one the replica's sockets are the only evidence.
		refused := tr.Contact == doctor.Closed
		if !refused && !slices.Contains(tr.Passed, r.Host) {
			continue
		}

		c, err := s.inspectReplica(ctx, r)
		if err != nil || !refused || !c.AcceptsPublished(tr.Port.Target) {
			tr.Replica = c
			return err
		}
	}
	return nil
}

// connectRequest asks a host to connect to a service's published port on a member.
type connectRequest struct {
	Service string `json:"service"`
	Host    string `json:"host"`
	Port    uint16 `json:"port"`
}

// connection is the outcome of a connectRequest. Its ports identify it, since its addresses are translated on the way.
type connection struct {
	Contact doctor.Contact `json:"contact"`
	From    uint16         `json:"from"`
	To      uint16         `json:"to"`
}

func (s *Survey) serveConnect(ctx context.Context, req connectRequest) (connection, error) {
	found, err := s.listServices(ctx, named(req.Service))
	if err != nil {
		return connection{}, err
	}
	self, entry := s.cluster.Self(), s.member(req.Host)
	to := netip.AddrPortFrom(entry.Addr.Addr(), req.Port)
	if entry.ID == self.ID { // NAT may not lead back in
		to = netip.AddrPortFrom(self.LocalAddr().Addr(), req.Port)
	}

	published := len(found) > 0 && found[0].Publishes(req.Port) || self.IsWorker() // which knows only some ports
	if !published || !to.IsValid() {
		return connection{}, fmt.Errorf("%s does not publish port %d on %s: %w", req.Service, req.Port, req.Host, errdefs.ErrPermissionDenied)
	}

	from, err := freePort(self.LocalAddr().Addr())
	if err != nil {
		return connection{}, err
	}
	return connection{contactFrom(ctx, from, to), from.Port(), to.Port()}, nil
}

// freePort has the kernel choose a source port. A connection that fails does not tell which one it had.
func freePort(a netip.Addr) (netip.AddrPort, error) {
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(a, 0)))
	if err != nil {
		return netip.AddrPort{}, err
	}
	return l.Addr().(*net.TCPAddr).AddrPort(), l.Close()
}

// servePassed reports whether this host translated a connection and sent it on. One that it dropped leaves no entry.
func (s *Survey) servePassed(_ context.Context, conn connection) (bool, error) {
	return nl.HasFlow(func(f nl.Flow) bool {
		return f.Orig.Src.Port() == conn.From && f.Orig.Dst.Port() == conn.To && f.Reply.Src != f.Orig.Dst
	})
}
