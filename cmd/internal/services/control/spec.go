package control

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// normalise applies the defaults that docker's engine stores, and rejects unknown enum values. Everything else stays as
// posted, because clients send the spec back.
func normalise(s *swarm.ServiceSpec) error {
	if s.Name == "" {
		s.Name = randomName()
	}
	if s.Labels == nil {
		s.Labels = map[string]string{}
	}

	for _, part := range []func(*swarm.ServiceSpec) error{normaliseRuntime, normaliseMode, normaliseSchedule, normaliseEndpoint} {
		if err := part(s); err != nil {
			return err
		}
	}

	for _, u := range []*swarm.UpdateConfig{s.UpdateConfig, s.RollbackConfig} {
		if err := normaliseUpdate(u); err != nil {
			return err
		}
	}
	return normaliseContainer(s.TaskTemplate.ContainerSpec)
}

func normaliseRuntime(s *swarm.ServiceSpec) error {
	t := &s.TaskTemplate
	switch t.Runtime {
	case swarm.RuntimeContainer, "":
		if t.ContainerSpec == nil {
			return invalid("mismatched Runtime and *Spec fields")
		}
		t.Runtime = swarm.RuntimeContainer
	case swarm.RuntimePlugin, swarm.RuntimeNetworkAttachment:
		return unsupported("runtime type %q is not supported for services; only containers are", t.Runtime)
	default:
		return invalid("unsupported runtime")
	}

	if r := t.RestartPolicy; r != nil {
		r.Condition = cmp.Or(r.Condition, swarm.RestartPolicyConditionAny)
		switch r.Condition {
		case swarm.RestartPolicyConditionAny, swarm.RestartPolicyConditionNone, swarm.RestartPolicyConditionOnFailure:
		default:
			return invalid("invalid RestartCondition: %q", r.Condition)
		}
	}
	return nil
}

func normaliseMode(s *swarm.ServiceSpec) error {
	m := &s.Mode
	modes := 0
	for _, given := range []bool{m.Global != nil, m.Replicated != nil, m.ReplicatedJob != nil, m.GlobalJob != nil} {
		if given {
			modes++
		}
	}
	if modes > 1 {
		return invalid("must specify only one service mode")
	}

	if modes == 0 {
		m.Replicated = &swarm.ReplicatedService{}
	}
	if m.Replicated != nil && m.Replicated.Replicas == nil {
		m.Replicated.Replicas = new(uint64(1))
	}

	if j := m.ReplicatedJob; j != nil {
		if j.MaxConcurrent == nil {
			j.MaxConcurrent = new(uint64(1))
		}
		if j.TotalCompletions == nil {
			j.TotalCompletions = new(*j.MaxConcurrent)
		}
	}
	return nil
}

func normaliseEndpoint(s *swarm.ServiceSpec) error {
	e := s.EndpointSpec
	if e == nil {
		return nil
	}

	e.Mode = cmp.Or(e.Mode, swarm.ResolutionModeVIP)
	if e.Mode != swarm.ResolutionModeVIP && e.Mode != swarm.ResolutionModeDNSRR {
		return invalid("invalid resolution mode: %q", e.Mode)
	}

	for i := range e.Ports {
		p := &e.Ports[i]
		p.Protocol = cmp.Or(network.IPProtocol(strings.ToLower(string(p.Protocol))), network.TCP)
		p.PublishMode = cmp.Or(p.PublishMode, swarm.PortConfigPublishModeIngress)
		switch {
		case p.Protocol != network.TCP && p.Protocol != network.UDP && p.Protocol != network.SCTP:
			return invalid("invalid protocol: %q", p.Protocol)
		case p.PublishMode != swarm.PortConfigPublishModeIngress && p.PublishMode != swarm.PortConfigPublishModeHost:
			return invalid("invalid publish mode: %q", p.PublishMode)
		case p.TargetPort == 0 || p.TargetPort > maxPort || p.PublishedPort > maxPort:
			return invalid("invalid port: %d to %d: ports are 1 to %d", p.PublishedPort, p.TargetPort, maxPort)
		}
		if err := api.CheckPortWildcards(*p); err != nil {
			return invalid("%v", err)
		}
	}

	object.SortRanges(e.Ports)
	return nil
}

func normaliseUpdate(u *swarm.UpdateConfig) error {
	if u == nil {
		return nil
	}
	u.FailureAction = cmp.Or(u.FailureAction, swarm.UpdateFailureActionPause)
	u.Order = cmp.Or(u.Order, swarm.UpdateOrderStopFirst)

	switch u.FailureAction {
	case swarm.UpdateFailureActionPause, swarm.UpdateFailureActionContinue, swarm.UpdateFailureActionRollback:
	default:
		return invalid("unrecognized update failure action %s", u.FailureAction)
	}
	if u.Order != swarm.UpdateOrderStopFirst && u.Order != swarm.UpdateOrderStartFirst {
		return invalid("unrecognized update order %s", u.Order)
	}
	return nil
}

// The mount types and propagation modes that swarm accepts.
var (
	mountTypes   = []mount.Type{mount.TypeBind, mount.TypeVolume, mount.TypeTmpfs, mount.TypeImage, mount.TypeNamedPipe, mount.TypeCluster}
	propagations = []mount.Propagation{"", mount.PropagationRPrivate, mount.PropagationPrivate, mount.PropagationRShared,
		mount.PropagationShared, mount.PropagationRSlave, mount.PropagationSlave}
)

func normaliseContainer(c *swarm.ContainerSpec) error {
	for i := range c.Mounts {
		m := &c.Mounts[i]
		m.Type = cmp.Or(mount.Type(strings.ToLower(string(m.Type))), mount.TypeBind)
		if !slices.Contains(mountTypes, m.Type) {
			return invalid("invalid MountType: %q", m.Type)
		}
		if m.BindOptions != nil && !slices.Contains(propagations, m.BindOptions.Propagation) {
			return invalid("invalid MountPropagation: %q", m.BindOptions.Propagation)
		}
	}

	for _, r := range c.Configs {
		switch {
		case r == nil || r.Runtime == nil && r.File == nil:
			return invalid("invalid Config: either File or Runtime should be set")
		case r.Runtime != nil && r.File != nil:
			return invalid("invalid Config: cannot specify both File and Runtime")
		}
	}
	return nil
}

// randomName returns a docker-style name for an unnamed service.
func randomName() string {
	left := []string{
		"amber", "bold", "brisk", "calm", "clever", "eager", "gentle", "happy", "keen", "lively", "merry", "nimble",
		"proud", "quiet", "swift", "witty",
	}
	right := []string{
		"anchor", "badger", "beacon", "birch", "comet", "coral", "falcon", "finch", "heron", "lynx", "maple", "otter",
		"raven", "river", "sparrow", "willow",
	}
	return fmt.Sprintf("%s_%s%02d", left[rand.IntN(len(left))], right[rand.IntN(len(right))], rand.IntN(100))
}
