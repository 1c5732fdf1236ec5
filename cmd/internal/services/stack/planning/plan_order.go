package planning

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// FillInOrders gives the order of updates to the compose services whose files leave it open. They start first, unless something is in
// the way. A rollback follows the order of the update.
func FillInOrders(state *State, release *api.ReleaseSpec, toRemove []string) {
	isJoined := map[string]bool{}
	for _, service := range withUntouchedServices(state, *release, toRemove, &api.ReleaseSpec{}).Services {
		for _, join := range ServiceFromSpec(service.Spec).Options.Joins {
			isJoined[join.Service] = true
		}
	}

	for _, service := range release.Services {
		spec := service.Spec
		if spec.UpdateConfig == nil || !replica.RulesOfContainer(spec.TaskTemplate.ContainerSpec.Labels).AdaptsOrder {
			continue
		}
		order := swarm.UpdateOrderStartFirst
		if updateorder.Obstacle(spec) != "" || isJoined[spec.Name] {
			order = swarm.UpdateOrderStopFirst
		}
		spec.UpdateConfig.Order = cmp.Or(spec.UpdateConfig.Order, order)
		if spec.RollbackConfig != nil {
			spec.RollbackConfig.Order = cmp.Or(spec.RollbackConfig.Order, spec.UpdateConfig.Order)
		}
	}
}

// explainOrder says if a step leaves its service without a replica for a while, and what would change that.
func (st *Step) explainOrder(state *State) {
	replacesReplicas := st.Action != replace && st.replacesReplicas()
	if !replacesReplicas || st.Spec.UpdateConfig == nil || !state.hasReadyReplica(st.Spec.Name) {
		return
	}
	order := orchestrate.ForecastOrder(ServiceFromSpec(st.Spec), state.ReplicaCounts[state.Service(st.Spec.Name).ID].Portless)
	hasOneReplica := st.Spec.Mode.Replicated != nil && ReplicasOf(st.Spec) == 1
	switchesRoutes := st.Spec.Labels[api.LabelSwitchRoutes] == "true" && st.Spec.Labels[api.LabelRoutes] != ""

	switch {
	case order.StartsFirst():
	case hasOneReplica:
		st.Reasons = append(st.Reasons, describeStopFirst(order, st.Spec))
	case switchesRoutes && ReplicasOf(st.Spec) > 1:
		st.Reasons = append(st.Reasons, "stops first, so for a while half of its replicas have all visitors; "+
			"to let two releases serve instead, set deploy: {update_config: {parallelism: 1}}")
	}
}

// describeStopFirst words the reason for which a service's only replica stops first.
func describeStopFirst(reason updateorder.Order, spec swarm.ServiceSpec) string {
	const setOrder = "set deploy: {update_config: {order: start-first}}"
	resources := xslices.Filter(exclusiveResourcesOf(spec), func(r exclusiveResource) bool {
		isIngressPort := r.usage == usagePublished && r.clusterWide
		return !r.isData() && !isIngressPort
	})

	switch {
	case reason == updateorder.NoPort:
		return "stops first, because it listens on no port; if two can run at once, " + setOrder
	case reason == updateorder.Exclusive && len(resources) > 0:
		return "stops first, because only one replica can have " + slices.MinFunc(resources, byName).name
	case reason == updateorder.OneWriter:
		// No host can see that a program loads a file at its start, and saves it at its end.
		return "stops first; if its mounts hold only files such as uploads, and none of a program's own state, " + setOrder
	}
	return "stops first; if two can run at once, " + setOrder
}

func byName(a, b exclusiveResource) int { return strings.Compare(a.name, b.name) }
