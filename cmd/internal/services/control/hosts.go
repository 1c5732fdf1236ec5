package control

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// PredictHosts says whether a spec's constraints and reservations rule out every host, even if all were up and empty. was is the
// service that the spec replaces, or nil.
func PredictHosts(spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	constraints, reservations := placementOf(&spec.TaskTemplate).Constraints, reservationsOf(spec)
	allowed := xslices.Filter(nodes, func(n swarm.Node) bool { return schedule.Meets(constraints, object.Node{Node: n}) })
	isLargeEnough := func(n swarm.Node) bool { return schedule.Covers(n.Description.Resources, reservations) }
	isGlobal := spec.Mode.Global != nil || spec.Mode.GlobalJob != nil

	text := "no host can run service " + spec.Name + ": "
	switch {
	case slices.ContainsFunc(allowed, isLargeEnough):
		return Reach{}
	case len(allowed) > 0:
		var sizes []string
		for _, n := range allowed {
			sizes = append(sizes, fmt.Sprintf("%s (%s)", n.Description.Hostname, describeResources(n.Description.Resources)))
		}
		text += fmt.Sprintf("it reserves %s, which is too much for %s: lower its deploy.resources.reservations",
			describeResources(reservations), someOf(sizes))
		if len(allowed) < len(nodes) {
			text += ", or change what keeps it there: " + strings.Join(constraints, ", ")
		}
	case isGlobal || len(constraints) == 0: // no replica would wait, or the hosts are not known
		return Reach{}
	default:
		text += fmt.Sprintf("none meets %s: change its deploy.placement.constraints or the stack's --home, or give a host a missing "+
			"label with minictl node update --label-add KEY=VALUE HOST", strings.Join(constraints, ", "))
	}

	// A service that waits already, or starts no replica now, must not hold up a release of the others.
	hasReplicas := was != nil && !was.Stopped && !startsNoReplica(&was.Spec)
	waitsAlready := hasReplicas && slices.Equal(placementOf(&was.Spec.TaskTemplate).Constraints, constraints) &&
		reflect.DeepEqual(reservationsOf(&was.Spec), reservations)
	if waitsAlready || startsNoReplica(spec) {
		return Reach{Note: text}
	}
	return Reach{Refusal: text}
}

// startsNoReplica reports whether a service is left stopped, is scaled to zero, or runs only on a schedule.
func startsNoReplica(spec *swarm.ServiceSpec) bool {
	replicated := spec.Mode.Replicated
	isScaledToZero := replicated != nil && replicated.Replicas != nil && *replicated.Replicas == 0
	return isScaledToZero || api.Scheduled(spec) || spec.Labels[api.LabelStopped] == "true"
}

func reservationsOf(spec *swarm.ServiceSpec) swarm.Resources {
	if resources := spec.TaskTemplate.Resources; resources != nil && resources.Reservations != nil {
		return *resources.Reservations
	}
	return swarm.Resources{}
}

// describeResources returns a text such as "2 CPUs and 8GiB of memory".
func describeResources(r swarm.Resources) string {
	var parts []string
	switch cpus := float64(r.NanoCPUs) / 1e9; {
	case cpus == 1:
		parts = append(parts, "1 CPU")
	case cpus > 0:
		parts = append(parts, fmt.Sprintf("%g CPUs", cpus))
	}
	if r.MemoryBytes > 0 {
		parts = append(parts, units.BytesSize(float64(r.MemoryBytes))+" of memory")
	}
	if len(r.GenericResources) > 0 {
		parts = append(parts, "generic resources")
	}
	return strings.Join(parts, " and ")
}
