package survey

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// HostFirewall knows what this host's own firewall does to published ports.
type HostFirewall interface {
	Published() []api.HostPort
	Closed(ctx context.Context, ports []api.HostPort) ([]api.FirewalledPort, error)
	WouldClose(ctx context.Context, ports []api.HostPort) ([]api.FirewalledPort, error)
}

// SetHostFirewall adds published ports to what is examined. Call it before the Survey is used.
func (s *Survey) SetHostFirewall(f HostFirewall) { s.hostFirewall = f }

// FirewalledPorts implements clusterrouter.DoctorBackend.
func (s *Survey) FirewalledPorts(ctx context.Context, check api.FirewallCheck) ([]api.FirewalledPort, error) {
	if s.hostFirewall == nil {
		return nil, nil
	}
	if len(check.Planned) > 0 {
		return s.hostFirewall.WouldClose(ctx, check.Planned)
	}

	wanted := map[api.HostPort]bool{}
	for _, p := range check.OfServices {
		wanted[api.HostPort{Publisher: p.Publisher, Protocol: p.Protocol, Number: p.Number}] = true
	}
	return s.closedPorts(ctx, false, func(p api.HostPort) bool {
		return wanted[p] || wanted[api.HostPort{Publisher: p.Publisher, Protocol: p.Protocol}]
	})
}

// firewallRequest asks a host which of its published ports its firewall closes to all.
type firewallRequest struct {
	// Ports are the services' ports to check, if the host publishes them. Only the host knows their addresses.
	Ports []api.HostPort `json:"ports,omitempty"`
	// Coming are checked even if the host does not publish them yet, since a command may ask as soon as it has stored a service.
	Coming []api.HostPort `json:"coming,omitempty"`
	// WithOthers adds all other ports that the host publishes.
	WithOthers bool `json:"withOthers,omitempty"`
}

func (s *Survey) serveFirewall(ctx context.Context, req firewallRequest) ([]api.FirewalledPort, error) {
	if s.hostFirewall == nil {
		return nil, nil
	}

	key := func(p api.HostPort) api.HostPort { return api.HostPort{Protocol: p.Protocol, Number: p.Number} }
	publishers := map[api.HostPort]string{}
	for _, p := range slices.Concat(req.Coming, req.Ports) {
		publishers[key(p)] = p.Publisher
	}

	var ports []api.HostPort
	isPublished := map[api.HostPort]bool{}
	for _, p := range s.hostFirewall.Published() {
		isPublished[key(p)] = true
		if service := publishers[key(p)]; service != "" || req.WithOthers {
			p.Publisher = cmp.Or(service, doctor.SomeContainer)
			ports = append(ports, p)
		}
	}
	for _, p := range req.Coming {
		if !isPublished[key(p)] {
			ports = append(ports, p)
		}
	}
	return s.hostFirewall.Closed(ctx, ports)
}

// closedPorts asks all hosts, or on a worker this one, about the services' ports that match. A host that does not answer is left out.
func (s *Survey) closedPorts(ctx context.Context, withOthers bool, match func(api.HostPort) bool) ([]api.FirewalledPort, error) {
	ingress, byNode, err := s.servicePorts(ctx, match)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, s.cluster.ScaleTimeout(proxyTime))
	defer cancel()

	self, members := s.cluster.Self(), s.cluster.Members()
	answers := make([][]api.FirewalledPort, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		req := firewallRequest{Ports: byNode[m.ID], Coming: ingress, WithOthers: withOthers}
		if m.IsWorker() { // it may not publish all ports of the routing mesh, and must not learn the names of other hosts' services
			req = firewallRequest{Ports: slices.Concat(unnamed(ingress), byNode[m.ID]), WithOthers: withOthers}
		}
		isAsked := m.ID == self.ID || (m.Alive() && !m.Witness && !self.IsWorker())
		if isAsked && (withOthers || len(req.Ports)+len(req.Coming) > 0) {
			wg.Go(func() { answers[i] = s.askFirewall(ctx, m, req) })
		}
	}
	wg.Wait()
	return firewalled.Merge(slices.Concat(answers...)), nil
}

func unnamed(ports []api.HostPort) []api.HostPort {
	ports = slices.Clone(ports)
	for i := range ports {
		ports[i].Publisher = doctor.SomeService
	}
	return ports
}

func (s *Survey) askFirewall(ctx context.Context, m cluster.Member, req firewallRequest) (closed []api.FirewalledPort) {
	var err error
	if m.ID == s.cluster.Self().ID {
		closed, err = s.serveFirewall(ctx, req)
	} else {
		closed, err = ask(ctx, s, callFirewall, m.ID, req)
	}
	if m.IsWorker() {
		closed = doctor.FirewalledFromWorker(closed)
	}
	if err != nil {
		s.log.Debug("ask for the ports that a firewall closes", "node", m.ID, "err", err)
	}

	for i := range closed {
		closed[i].Host = m.Name
	}
	return closed
}

// servicePorts returns the services' ports that match: those of the routing mesh, and by node those of the services that run there.
func (s *Survey) servicePorts(
	ctx context.Context, match func(api.HostPort) bool,
) (ingress []api.HostPort, byNode map[cluster.NodeID][]api.HostPort, err error) {
	if s.services == nil || !s.cluster.Self().Addr.IsValid() {
		return nil, nil, nil
	}
	services, err := s.services.ServiceList(ctx, nil, false)
	if err != nil {
		return nil, nil, err
	}
	tasks, err := s.services.TaskList(ctx, nil)
	if err != nil {
		return nil, nil, err
	}

	matching := func(service swarm.Service, configs []swarm.PortConfig, isOfMesh bool) (ports []api.HostPort) {
		for _, config := range configs {
			p := api.HostPort{Publisher: service.Spec.Name, Protocol: string(config.Protocol), Number: uint16(config.PublishedPort)}
			if match(p) && (config.PublishMode != swarm.PortConfigPublishModeHost) == isOfMesh {
				ports = append(ports, p)
			}
		}
		return ports
	}

	byNode = map[cluster.NodeID][]api.HostPort{}
	for _, service := range services {
		ofMesh := matching(service, service.Endpoint.Ports, true)
		ingress = append(ingress, ofMesh...)
		for _, t := range tasks {
			if node := cluster.NodeID(t.NodeID); t.ServiceID == service.ID && t.DesiredState == swarm.TaskStateRunning {
				byNode[node] = slices.Concat(byNode[node], ofMesh, matching(service, portsOnHost(t), false))
			}
		}
	}
	return ingress, byNode, nil
}

// portsOnHost returns the ports that a task's container publishes itself. The status lacks those on a single address.
func portsOnHost(t swarm.Task) []swarm.PortConfig {
	ports := slices.Clone(t.Status.PortStatus.Ports)
	for _, port := range object.ParseOptions(t.Spec).Ports {
		port.PublishMode = swarm.PortConfigPublishModeHost
		ports = append(ports, port.PortConfig)
	}
	return ports
}

// noteClosedPorts adds notes, since a port may be closed on purpose.
func (t *tracer) noteClosedPorts(ctx context.Context) {
	closed, err := t.s.closedPorts(ctx, true, func(api.HostPort) bool { return true })
	if err != nil { // other checks report that the services cannot be read
		t.s.log.Debug("list the services' ports", "err", err)
	}
	t.report.Findings = append(t.report.Findings, doctor.NoteFirewalled(closed)...)
}

// checkFirewalls reports the hosts that close the traces' ports to all, and returns the other traces. A trace alone would not do, since
// a host's connection to itself does not meet its firewall.
func (t *tracer) checkFirewalls(ctx context.Context, traces []doctor.PortTrace) ([]doctor.PortTrace, error) {
	closed, err := t.s.closedPorts(ctx, false, func(p api.HostPort) bool {
		return p.Protocol == "tcp" && slices.ContainsFunc(traces, func(tr doctor.PortTrace) bool {
			return tr.Service.Name == p.Publisher && tr.Port.Published == p.Number
		})
	})
	if len(closed) > 0 {
		t.step("the hosts' firewalls", "", doctor.CheckFirewalled(closed))
	}

	return slices.DeleteFunc(traces, func(tr doctor.PortTrace) bool {
		return slices.ContainsFunc(closed, func(p api.FirewalledPort) bool {
			return p.Host == tr.Entry && p.First <= tr.Port.Published && tr.Port.Published <= p.Last
		})
	}), err
}
