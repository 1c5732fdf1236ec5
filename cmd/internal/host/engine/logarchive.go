package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/services/logarchive"
)

// ArchiveLog keeps the log of a replica's container that is about to be removed. TaskLogs reads it by its segment's ID.
func (e *Engine) ArchiveLog(ctx context.Context, id string, origin logarchive.Origin) error {
	return e.logArchive.Add(ctx, origin, id, e.logDir(id))
}

// ArchivedLogs lists the logs that ArchiveLog has kept.
func (e *Engine) ArchivedLogs() []logarchive.Segment { return e.logArchive.Segments() }

// PruneArchivedLogs removes the archived logs of some stacks, and those beyond the archive's limits.
func (e *Engine) PruneArchivedLogs(removedStacks []string) error {
	return e.logArchive.Prune(removedStacks)
}
