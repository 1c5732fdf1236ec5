package snapshot

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// checkOldServerCanStop refuses a restore while a replica runs on the present data, on a host that is up without its daemon. Nothing could
// stop that replica, and its clients would go on writing to data that the restore has replaced.
func (v *view) checkOldServerCanStop(plan restorePlan) error {
	host := plan.currentHost
	if host.Status.State != swarm.NodeStateUnknown {
		return nil
	}

	for _, task := range v.Tasks {
		// What the host last reported counts, whatever the leader has decided about the task since.
		runs := task.Status.State == swarm.TaskStateRunning || task.Status.State == swarm.TaskStateStarting
		usesData := slices.ContainsFunc(plan.names, func(name string) bool { return task.Volumes[name] != "" })
		if task.Node == host.ID && runs && usesData {
			return apierror.Conflict("cannot restore %s: only the daemon of %s is down, so %s still runs there, and what it accepts "+
				"would be lost. Switch %[2]s off and repeat the restore, or start its daemon:\n    systemctl start minictl",
				commaList(plan.names), host.Name(), task.Name)
		}
	}
	return nil
}
