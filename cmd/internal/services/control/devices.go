package control

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/runtime/container"
)

// PredictDevices says which hosts have the GPUs and other CDI devices of a spec that is to replace was, which may be nil.
func PredictDevices(spec *swarm.ServiceSpec, was *object.Service, nodes []swarm.Node) Reach {
	options := object.ParseOptions(spec.TaskTemplate)
	if len(options.Devices) == 0 {
		return Reach{}
	}

	constraints := placementOf(&spec.TaskTemplate).Constraints
	var allowed, excluded []string // the hosts with the devices
	for _, host := range nodes {
		n := object.Node{Node: host}
		switch {
		case !n.HasDevices(options.Devices):
		case schedule.Meets(constraints, n):
			allowed = append(allowed, n.Name())
		default:
			excluded = append(excluded, n.Name())
		}
	}

	text := fmt.Sprintf("service %s needs %s, ", spec.Name, container.DescribeDevices(options.Devices))
	switch {
	case len(allowed) == len(nodes):
		return Reach{}
	case len(allowed) > 0:
		return Reach{Note: text + "so it runs only on " + someOf(allowed)}
	case len(excluded) > 0:
		text += fmt.Sprintf("as on %s, but %s keeps it from there: set its deploy.placement.constraints, or choose the stack's home with --home",
			someOf(excluded), strings.Join(constraints, ", "))
	default:
		text += fmt.Sprintf("which no host offers: on a host with that hardware, %s, and run:\n    systemctl reload minictl",
			container.DeviceAdvice(options.Devices[0]))
	}

	// A service that waits already, or has no replicas, must not hold up a release of the others.
	waitsAlready := samePlace(spec, was) && reflect.DeepEqual(was.Options.Devices, options.Devices)
	replicated := spec.Mode.Replicated
	hasNoReplicas := replicated != nil && replicated.Replicas != nil && *replicated.Replicas == 0
	if waitsAlready || hasNoReplicas {
		return Reach{Note: text}
	}
	return Reach{Refusal: text}
}
