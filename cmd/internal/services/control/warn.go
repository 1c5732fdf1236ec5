package control

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// warner words the warnings about a service that has been stored.
type warner struct {
	records         records
	credentials     Credentials
	bindings        Bindings
	declaredVolumes func(ctx context.Context, ref, registryAuth string) []string // optional
}

func (c *Control) warner() warner {
	return warner{
		records: c.records(), credentials: c.Credentials(), bindings: c.Bindings(), declaredVolumes: c.DeclaredVolumes,
	}
}

// warnings returns advice on a service that was just written. was is nil for a new one.
func (w warner) warnings(ctx context.Context, before, now *object.Service, replaces bool, silence []api.Code) (out []string) {
	var was *swarm.ServiceSpec
	if before != nil {
		was = &before.Spec
	}

	out = slices.Concat(w.inert(ctx, &now.Spec), w.contestedPorts(ctx, now), w.restrictionWarnings(ctx, was, &now.Spec))
	out = append(out, newPrivatePorts(was, &now.Spec)...)
	if !slices.Contains(silence, api.CodeStopped) {
		out = append(out, stillStopped(before, now)...)
	}
	if replaces && !slices.Contains(silence, api.CodeDowntime) {
		out = append(out, downtime(now)...)
	}
	if !slices.Contains(silence, api.CodeRoutesLost) {
		out = append(out, lostRoutes(was, &now.Spec)...)
	}
	if replaces && w.declaredVolumes != nil {
		out = append(out, volumebinding.AnonymousAdvice(now, w.declaredVolumes(ctx, imageOf(now), w.credentials.openAuth(now.Auth)))...)
	}
	if len(now.Mounts()) == 0 {
		return out
	}

	state, err := w.bindings.BindState(ctx, false)
	if err != nil {
		return out // the write has succeeded all the same
	}
	s, err := serviceKind.among(state.Services, now.Spec.Name)
	if err != nil {
		return out
	}

	table := volumebinding.New(state)
	if replaces {
		out = append(out, table.Advice(s)...)
	}
	if was == nil || !reflect.DeepEqual(was.TaskTemplate.ContainerSpec.Mounts, now.Spec.TaskTemplate.ContainerSpec.Mounts) {
		out = append(out, table.SharingAdvice(s)...)
	}
	if was != nil && volumebinding.Single(was) && !volumebinding.Single(&now.Spec) {
		out = append(out, table.ScalingAdvice(s)...)
	}
	return out
}

// newPrivatePorts tells of the ports that a spec adds, and says whom those of databases answer. A deploy tells of its own.
func newPrivatePorts(was, now *swarm.ServiceSpec) (out []string) {
	if now.EndpointSpec == nil || replica.RulesOfContainer(now.TaskTemplate.ContainerSpec.Labels).InProject {
		return nil
	}
	for _, port := range now.EndpointSpec.Ports {
		isOld := was != nil && was.EndpointSpec != nil && slices.Contains(was.EndpointSpec.Ports, port)
		switch {
		case isOld:
		case api.IsPrivateOnly(port, netip.Addr{}):
			out = append(out, fmt.Sprintf("service %s: %s", now.Name, api.DescribePrivatePort(port)))
		case was != nil && api.DatabaseOf(port) != "": // also in a rollback, where the user has typed no address
			out = append(out, fmt.Sprintf("service %s: port %d (%s) is now open to all", now.Name, port.PublishedPort, api.DatabaseOf(port)))
		}
	}
	return out
}

// downtime returns advice if updating with docker's defaults would drop requests. It skips services whose tasks
// cannot run side by side, or could corrupt data if they did.
func downtime(service *object.Service) []string {
	s := &service.Spec
	r := s.Mode.Replicated
	startFirst := s.UpdateConfig != nil && s.UpdateConfig.Order == swarm.UpdateOrderStartFirst
	if r == nil || *r.Replicas != 1 || startFirst || !loadBalanced(s) || updateorder.Obstacle(*s) != "" {
		return nil
	}
	return []string{fmt.Sprintf("service %s has one replica, and an update stops it before the next one runs: requests fail meanwhile. "+
		"With --update-order start-first none does.", s.Name)}
}

// loadBalanced reports whether clients reach the service through a virtual IP or an ingress port.
func loadBalanced(s *swarm.ServiceSpec) bool {
	if s.EndpointSpec == nil {
		return len(networksOf(s)) > 0
	}
	return len(s.EndpointSpec.Ports) > 0 || len(networksOf(s)) > 0 && s.EndpointSpec.Mode == swarm.ResolutionModeVIP
}
