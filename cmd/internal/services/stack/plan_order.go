package stack

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// explainOrder says if a step leaves its service without a replica for a while, and what would change that.
func (st *step) explainOrder(state *clusterState) {
	replacesReplicas := st.Action != replace && st.replacesReplicas()
	hasOneReplica := st.Spec.Mode.Replicated != nil && replicasOf(st.Spec) == 1
	if !replacesReplicas || st.Spec.UpdateConfig == nil || !state.isServing(st.Spec.Name) {
		return
	}
	if !hasOneReplica {
		st.explainSwitch()
		return
	}

	resources := xslices.Filter(exclusiveResourcesOf(st.Spec), func(r exclusiveResource) bool {
		isIngressPort := r.usage == usagePublished && r.clusterWide
		return !r.isData() && !isIngressPort
	})
	const setOrder = "set deploy: {update_config: {order: start-first}}"
	const override = "if two can run at once, " + setOrder
	startsFirst := st.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst && !serviceFromSpec(st.Spec).Options.Exclusive
	isPortless := state.replicaCounts[state.service(st.Spec.Name).ID].Portless
	switch {
	case startsFirst && isPortless && st.Spec.Labels[api.LabelDefaultOrder] == "true":
		st.Reasons = append(st.Reasons, "stops first, because it listens on no port; "+override)
	case startsFirst:
	case len(resources) > 0:
		st.Reasons = append(st.Reasons, "stops first, because only one replica can have "+slices.MinFunc(resources, byName).name)
	case len(mounts.Written(st.Spec)) > 0:
		// No host can see that a program loads a file at its start, and saves it at its end.
		const condition = "if its mounts hold only files such as uploads, and none of a program's own state, "
		st.Reasons = append(st.Reasons, "stops first; "+condition+setOrder)
	default:
		st.Reasons = append(st.Reasons, "stops first; "+override)
	}
}

// explainSwitch says if the switch of a service's routes costs more than one replica.
func (st *step) explainSwitch() {
	switchesRoutes := st.Spec.Labels[api.LabelSwitchRoutes] == "true" && st.Spec.Labels[api.LabelRoutes] != ""
	if switchesRoutes && st.Spec.UpdateConfig.Order != swarm.UpdateOrderStartFirst && replicasOf(st.Spec) > 2 {
		st.Reasons = append(st.Reasons, "stops first, so for a while half of its replicas have all visitors; "+
			"to let two releases serve instead, set deploy: {update_config: {parallelism: 1}}")
	}
}

func byName(a, b exclusiveResource) int { return strings.Compare(a.name, b.name) }
