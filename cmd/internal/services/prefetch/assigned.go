package prefetch

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Assigned returns the image references of a node's tasks that have not ended. On a worker, those of another node are limited
// to the ones that it runs too.
func Assigned(ctx context.Context, st store.Store, node string, fresh bool) (refs []string, err error) {
	tasks, err := unended(ctx, st, fresh)
	for _, t := range tasks {
		for _, ref := range append(api.ImagesOf(t.Spec.ContainerSpec), t.PreviousImage) {
			if t.Node == node && ref != "" && !slices.Contains(refs, ref) {
				refs = append(refs, ref)
			}
		}
	}
	return refs, err
}

func unended(ctx context.Context, st store.Store, fresh bool) ([]*object.Task, error) {
	tasks, err := object.Tasks(ctx, st, fresh)
	return slices.DeleteFunc(tasks, (*object.Task).Ended), err
}

func imageOf(spec swarm.TaskSpec) string {
	if spec.ContainerSpec == nil {
		return ""
	}
	return spec.ContainerSpec.Image
}
