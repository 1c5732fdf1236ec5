package survey

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/naming"
)

// Services gives access to the cluster's services.
type Services interface {
	ServiceList(ctx context.Context, f api.Filters, status bool) ([]swarm.Service, error)
	TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error)
}

// listServices describes the services that match.
func (s *Survey) listServices(ctx context.Context, match func(swarm.Service) bool) (out []doctor.Service, err error) {
	if s.services == nil || !s.cluster.Self().Addr.IsValid() {
		return nil, nil
	}

	services, err := s.services.ServiceList(ctx, nil, false)
	if err != nil {
		return nil, err
	}
	tasks, err := s.services.TaskList(ctx, nil)
	if err != nil {
		return nil, err
	}

	for _, service := range services {
		if match(service) {
			out = append(out, describe(service, tasks, s.cluster.Members()))
		}
	}
	return out, nil
}

// findService returns the service with a full name. Containers can be traced even if services cannot be read.
func (s *Survey) findService(ctx context.Context, name string) (doctor.Service, bool) {
	found, err := s.listServices(ctx, named(name))
	if err != nil || len(found) == 0 {
		return doctor.Service{}, false
	}
	return found[0], true
}

// named matches the service with a full name.
func named(name string) func(swarm.Service) bool {
	return func(s swarm.Service) bool { return s.Spec.Name == name }
}

// serviceMeant returns the full name of the service that a container knows by a name, or else that name. If several stacks have the
// name, a step of the report says whose it is.
func (t *tracer) serviceMeant(name string, from doctor.Container) string {
	var networks []naming.Network
	for _, ep := range from.Endpoints {
		networks = append(networks, naming.Network{ID: ep.ID, Name: ep.Network, Hubs: ep.Hubs})
	}
	meaning := t.s.names().Lookup(from.Stack, networks, strings.ToLower(name))
	if !meaning.Owner.Exists {
		// If a hub hides the name, the trace to its service says so.
		for i := range networks {
			networks[i].Hubs = nil
		}
		return cmp.Or(t.s.names().Lookup(from.Stack, networks, strings.ToLower(name)).Chosen.Service, name)
	}

	if rivals := meaning.Rivals(); len(rivals) > 0 {
		reason := "of its own stack"
		if !meaning.Owner.IsAskers {
			i := slices.IndexFunc(networks, func(n naming.Network) bool { return n.ID == meaning.Chosen.NetworkID })
			reason = "which comes first on " + networks[i].Name
		}
		t.step("the name "+name, fmt.Sprintf("%s, %s; not %s", meaning.Chosen.Service, reason, strings.Join(rivals, ", ")), nil)
	}
	return meaning.Chosen.Service
}

// maxProblem bounds the length of a replica's error, which comes from its host.
const maxProblem = 500

func describe(service swarm.Service, tasks []swarm.Task, members []cluster.Member) doctor.Service {
	out := doctor.Service{Name: service.Spec.Name, Ports: tcpPorts(service.Endpoint.Ports, "")}
	if r := service.Spec.Mode.Replicated; r != nil && r.Replicas != nil {
		out.Idle = *r.Replicas == 0
	}
	if service.Spec.Labels[api.LabelStopped] == "true" {
		out.Stopped = service.Spec.Labels[api.LabelStack]
	}
	for _, vip := range service.Endpoint.VirtualIPs {
		out.VIPs = append(out.VIPs, doctor.Endpoint{ID: vip.NetworkID, Addr: vip.Addr.Addr()})
	}

	for _, t := range tasks {
		if t.ServiceID != service.ID || t.DesiredState != swarm.TaskStateRunning || t.Status.ContainerStatus == nil {
			continue
		}

		host := cluster.NameOf(members, t.NodeID)
		id, problem := untrusted.Word(t.Status.ContainerStatus.ContainerID), untrusted.Clip(api.PlainTaskError(t.Status.Err), maxProblem)
		switch t.Status.State {
		case swarm.TaskStateStarting:
			out.Starting = append(out.Starting, doctor.Replica{Container: id, Host: host})
		case swarm.TaskStateRunning:
			out.Replicas = append(out.Replicas, doctor.Replica{Container: id, Host: host, Problem: problem})
			out.Ports = append(out.Ports, tcpPorts(withNames(t.Status.PortStatus.Ports, service.Endpoint.Ports), host)...)
		}
	}
	return out
}

// withNames returns a task's ports with the names, and so the addresses, that its service has given them.
func withNames(ofTask, ofService []swarm.PortConfig) []swarm.PortConfig {
	ports := slices.Clone(ofTask)
	for i, port := range ports {
		for _, given := range ofService {
			hasNumber := given.PublishedPort == 0 || given.PublishedPort == port.PublishedPort
			if hasNumber && given.PublishMode == port.PublishMode && given.Protocol == port.Protocol && given.TargetPort == port.TargetPort {
				ports[i].Name = given.Name
			}
		}
	}
	return ports
}

// tcpPorts selects the ports that are published on one host, or on all if host is empty.
func tcpPorts(ports []swarm.PortConfig, host string) (out []doctor.PublishedPort) {
	for _, p := range ports {
		if p.Protocol == network.TCP && (p.PublishMode == swarm.PortConfigPublishModeHost) == (host != "") {
			out = append(out, doctor.PublishedPort{
				Published: uint16(p.PublishedPort), Target: uint16(p.TargetPort), Host: host, Wildcards: api.PortWildcardsOf(p),
				PrivateOnly: api.IsPrivateOnly(p, netip.Addr{}),
			})
		}
	}
	return out
}

// inspectReplica asks a replica's host to describe its container.
func (s *Survey) inspectReplica(ctx context.Context, r doctor.Replica) (doctor.Container, error) {
	c, err := s.describeOn(ctx, s.member(r.Host), r.Container)
	if err != nil {
		return c, fmt.Errorf("inspect the replica on %s: %w; minictl doctor checks the hosts", r.Host, err)
	}
	return c, nil
}

// toService traces to each replica of a service, and then to its address under the name in tr.To.
func (t *tracer) toService(ctx context.Context, tr doctor.Trace, service doctor.Service) (err error) {
	if !t.checkReplicas(service) {
		return nil
	}

	direct := tr
	for _, r := range service.Replicas {
		if direct.To, err = t.inspectTarget(ctx, tr.From, service, r); err != nil {
			return err
		}
		if err := t.toContainer(ctx, direct, direct.To.Name); err != nil || len(t.report.Findings) > 0 {
			return err
		}
	}

	tr.To.Host, tr.To.Endpoints = tr.From.Host, service.VIPs // the address is translated in the client
	tr.To.Stack = direct.To.Stack
	vip, ok := tr.Destination()
	if !ok {
		return nil
	}
	if tr.Attempt, err = t.s.requestAttempt(ctx, tr); err != nil {
		return err
	}
	if own, _ := direct.Destination(); len(service.Replicas) == 1 && slices.Contains(tr.Attempt.Found, own.Addr) {
		return nil // the name gives an address that the replica keeps, which was traced above
	}
	t.step("from "+t.req.From+" to "+t.req.To, vip.Addr.String(), tr.CheckAddress())
	return nil
}

// inspectTarget describes a replica that is traced to. A worker knows other hosts' replicas only by their addresses.
func (t *tracer) inspectTarget(ctx context.Context, from doctor.Container, service doctor.Service, r doctor.Replica) (doctor.Container, error) {
	if !t.s.cluster.Self().IsWorker() || r.Host == t.report.Self {
		return t.s.inspectReplica(ctx, r)
	}

	c, err := t.s.neighbour(from, r.Container)
	if err != nil {
		return c, unseenError(fmt.Sprintf("The replica of %s on %s is on no overlay network of %s.", service.Name, r.Host, from.Name))
	}
	return c, nil
}

func (t *tracer) checkReplicas(service doctor.Service) bool {
	return t.step("replicas of "+service.Name, strconv.Itoa(len(service.Replicas)), service.CheckReplicas())
}
