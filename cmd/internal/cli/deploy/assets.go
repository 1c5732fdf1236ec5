package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

// assetWarnings names the directories of x-assets that a service's image lacks. Such a mistake would otherwise show only in
// visitors' browsers, at the next release.
func (d *deployer) assetWarnings(ctx context.Context, stack *stackState) (warnings []string) {
	for _, service := range stack.ownServices() {
		dirs, err := api.ParseAssets(service.Spec.Labels[api.LabelAssets])
		if err != nil { // it has none
			continue
		}

		// In a deploy that returns early, old replicas may still serve.
		tasks := stack.tasksOf(&service)
		i := slices.IndexFunc(tasks, func(t swarm.Task) bool {
			return api.TaskServes(t) && t.Spec.ContainerSpec.Image == imageOf(service.Spec)
		})
		if i < 0 {
			continue
		}
		for _, dir := range dirs {
			if d.lacksDirectory(ctx, stack, tasks[i], dir) {
				warnings = append(warnings, fmt.Sprintf("the image of %s has no directory %s, so x-assets keeps no files there for open "+
					"browser tabs: correct the path", service.Spec.Name, dir))
			}
		}
	}
	return warnings
}

// lacksDirectory reports whether a task's container is known to have no directory at a path.
func (d *deployer) lacksDirectory(ctx context.Context, stack *stackState, task swarm.Task, dir string) bool {
	hostClient, err := d.clientOn(stack, task.NodeID)
	if err != nil || task.Status.ContainerStatus == nil {
		return false
	}

	found, err := hostClient.ContainerStatPath(ctx, task.Status.ContainerStatus.ContainerID, client.ContainerStatPathOptions{Path: dir})
	return errdefs.IsNotFound(err) || err == nil && found.Stat.Mode.IsRegular()
}
