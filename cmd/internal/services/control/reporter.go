package control

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// Reporter adds to Control the calls that report what runs, for which the store alone is not enough.
type Reporter struct {
	*Control
	// Observe returns what this host sees of the members, and of the containers on the given networks.
	Observe func(ctx context.Context, networks map[string]bool) (servicestatus.Facts, error)
}

// Tally returns all services with the state of their replicas.
func (c Reporter) Tally(ctx context.Context) ([]servicestatus.Service, error) {
	services, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return nil, err
	}
	return c.count(ctx, services)
}

func (c Reporter) count(ctx context.Context, services []*object.Service) ([]servicestatus.Service, error) {
	if len(services) == 0 {
		return nil, nil
	}

	tasks, err := taskKind.all(ctx, c.records(), false)
	if err != nil {
		return nil, err
	}

	facts, err := c.facts(ctx)
	if err != nil {
		return nil, err
	}
	return facts.Services(services, tasks), nil
}

// facts observes the cluster. Call it after reading the tasks: a task is routed to before it is reported as running, so
// older facts could deny one that serves.
func (c Reporter) facts(ctx context.Context) (servicestatus.Facts, error) {
	global := map[string]bool{}
	err := c.Cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		for _, n := range all {
			if n.Global {
				global[n.ID] = true
			}
		}
		return nil
	})
	if err != nil {
		return servicestatus.Facts{}, err
	}
	return c.Observe(ctx, global)
}

// IsRestart reports whether the task with a DockerID follows one that exited by itself.
func (c Reporter) IsRestart(ctx context.Context, dockerID string) bool {
	var t, before object.Task
	stored, err := store.GetJSON(ctx, c.Store, object.KeyTask+dockerID, store.ReadLocal, &t)
	if err == nil && stored.Rev == 0 { // only the ID of a task's first container is a key
		tasks, _ := object.Tasks(ctx, c.Store, store.ReadLocal)
		return slices.ContainsFunc(object.DockerTasks(tasks...), func(t *object.Task) bool { return t.DockerID() == dockerID })
	}
	if err != nil || t.Replaces == "" {
		return false
	}

	_, err = store.GetJSON(ctx, c.Store, object.KeyStatus+t.Replaces, store.ReadLocal, &before.Status)
	return err == nil && before.Exited()
}
