package engine

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/logarchive"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/runtime/container"
)

// archiveLog keeps the log of a compose replica's container that is about to be removed, be it with its task or by a prune.
// TaskLogs reads it by its segment's ID. c.Op must be held.
func (lg *Logs) archiveLog(ctx context.Context, c *inventory.Container) {
	spec, status := c.Spec(), c.Status()
	origin, isReplica := logOrigin(spec)
	if !isReplica {
		return
	}

	run := logarchive.Run{Container: c.ID, Duration: status.FinishedAt.Sub(status.StartedAt)}
	run.FollowsGap = slices.ContainsFunc(lg.containers.All(), func(other *inventory.Container) bool {
		otherOrigin, _ := logOrigin(other.Spec())
		return otherOrigin == origin && other.Spec().Created.Before(spec.Created) && !other.Status().Active()
	})
	if err := lg.archive.Add(context.WithoutCancel(ctx), origin, run, lg.logDir(c.ID)); err != nil {
		lg.log.Warn("cannot keep the log of a removed container",
			"container", c.ID, "service", origin.Service, "err", err)
	}
}

// logOrigin returns the compose replica that a container belongs to, if any.
func logOrigin(spec container.Spec) (logarchive.Origin, bool) {
	labels := spec.Config.Labels
	if !object.IsTaskContainer(spec.Name, labels) || !replica.RulesOfContainer(labels).KeepsLogs {
		return logarchive.Origin{}, false
	}

	origin := logarchive.Origin{
		Stack:     labels[api.LabelStack],
		Service:   labels[object.LabelServiceName],
		ServiceID: labels[object.LabelService],
		Release:   labels[object.LabelRelease],
	}
	place, _, _ := strings.Cut(strings.TrimPrefix(labels[object.LabelTaskName], origin.Service+"."), ".")
	if slot, err := strconv.Atoi(place); err == nil { // a global service has its host there
		origin.Slot = slot
	}
	return origin, true
}

// ArchivedLogs lists the logs that archiveLog has kept.
func (lg *Logs) ArchivedLogs() []logarchive.Segment { return lg.archive.Segments() }

// PruneArchivedLogs removes the archived logs of some stacks, and those beyond the archive's limits.
func (lg *Logs) PruneArchivedLogs(removedStacks []string) error {
	return lg.archive.Prune(removedStacks)
}

// archiveSize returns the bytes in all archived logs.
func (lg *Logs) archiveSize() int64 { return lg.archive.Size() }
