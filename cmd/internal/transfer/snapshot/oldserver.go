package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/wait"
)

// awaitOldServerGone is checkOldServerCanStop, but refuses only once the host's state is certain.
func (c *Coordinator) awaitOldServerGone(ctx context.Context, plan restorePlan) error {
	ctx, cancel := context.WithTimeout(ctx, api.PowerOffDetection)
	defer cancel()

	refusal := plan.checkOldServerCanStop()
	for refusal != nil && wait.Sleep(ctx, time.Second) {
		if now, err := c.views.Load(ctx, store.ReadLocal); err == nil && now.Node(plan.currentHost.ID).Status.State == swarm.NodeStateDown {
			return nil
		}
	}
	return refusal
}

// checkOldServerCanStop refuses a restore while a replica runs on the present data, on a host that is up without its daemon. Nothing could
// stop that replica, and its clients would go on writing to data that the restore has replaced.
func (p restorePlan) checkOldServerCanStop() error {
	host := p.currentHost
	if host.Status.State != swarm.NodeStateUnknown {
		return nil
	}

	// The message should name the server, rather than a service that only reads.
	writers := xslices.Filter(p.view.Tasks, func(task *object.Task) bool {
		return slices.ContainsFunc(volumebinding.Writable(task), func(m mount.Mount) bool { return slices.Contains(p.names, m.Source) })
	})
	for _, task := range slices.Concat(writers, p.view.Tasks) {
		// What the host last reported counts, whatever the leader has decided about the task since.
		runs := task.Status.State == swarm.TaskStateRunning || task.Status.State == swarm.TaskStateStarting
		usesData := slices.ContainsFunc(p.names, func(name string) bool { return task.Volumes[name] != "" })
		if task.Node == host.ID && runs && usesData {
			return apierror.Conflict("cannot restore %s: only the daemon of %s is down, so %s still runs there, and what it accepts "+
				"would be lost. Switch %[2]s off and repeat the restore, or start its daemon:\n    systemctl start minictl",
				commaList(p.names), host.Name(), task.Name)
		}
	}
	return nil
}
