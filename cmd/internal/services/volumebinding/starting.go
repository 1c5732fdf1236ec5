package volumebinding

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// IsStartingOnData reports whether a compose replica has started on its data and is not ready yet, while no predecessor serves in
// its place. It may be importing, migrating or recovering that data, and many programs do not resume such work. So minictl does not
// stop it by itself. tasks must include the replica's other tasks.
func IsStartingOnData(t *object.Task, tasks []*object.Task) bool {
	service := &swarm.ServiceSpec{Annotations: swarm.Annotations{Labels: t.Labels}}
	hasData := (len(Writable(t)) > 0 || t.Options.SharesData) && !HasDisposableData(service)
	isStarting := t.Wanted() && t.State() == swarm.TaskStateStarting && t.Status.PID > 0

	servesInstead := func(other *object.Task) bool { return other.ID != t.ID && other.SameReplica(t) && other.Serves() }
	return t.Rules().RunsOnWhenUnhealthy && hasData && isStarting && !slices.ContainsFunc(tasks, servesInstead)
}
