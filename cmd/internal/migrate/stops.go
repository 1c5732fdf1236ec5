package migrate

import (
	"context"
	"encoding/json"
	"strconv"
)

// moveStopsOutOfSpecs turns the label io.minictl.stopped into a field of the service. A previous spec only loses the label, because a
// rollback no longer stops or starts a service. Releases and plans have the API's form of a spec, and keep the label.
func moveStopsOutOfSpecs(ctx context.Context, c Cluster) error {
	const label = "io.minictl.stopped"
	return editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		if labels := service.at("spec", "Labels"); labels.text(label) == "true" {
			service["stopped"] = true
			delete(labels, label)
		}
		if labels := service.at("previous", "Labels"); labels.text(label) == "true" {
			delete(labels, label)
		}
	})
}

// labelRestarts was a container label, which counted up to get new containers.
const labelRestarts = "io.minictl.deploy.restarts"

// mergeRestartCounters adds labelRestarts to Docker's own counter. A task that had its service's spec still has it.
func mergeRestartCounters(ctx context.Context, c Cluster) error {
	return editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) {
		task := spec.at("TaskTemplate")
		labels := task.at("ContainerSpec", "Labels")
		restarts, err := strconv.ParseUint(labels.text(labelRestarts), 10, 64)
		if err != nil {
			return
		}

		stored, _ := task["ForceUpdate"].(json.Number)
		forced, _ := strconv.ParseUint(stored.String(), 10, 64) // it may be missing
		task["ForceUpdate"] = forced + restarts
		delete(labels, labelRestarts)
	})
}
