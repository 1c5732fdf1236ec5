package writers

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
)

// CheckOverlap returns a *volume.BusyError unless a replica may start while its predecessor runs. Two web servers can share their
// uploads, but two databases cannot share their files. Only a known server or a locked file shows a database.
func CheckOverlap(successor, predecessor *Container) error {
	shared, sharesData := predecessor.sharedMount(successor)
	if !sharesData {
		return nil
	}
	if db := predecessor.knownDatabase(); db != nil {
		return busy(volume.Database, predecessor, shared, "runs "+db.name)
	}
	// The label api.LabelSharedData overrides the checks below, but not a known database.
	if successor.consents() {
		return nil
	}

	for _, p := range predecessor.Processes() {
		for _, file := range predecessor.dataFiles(p) {
			// A file that is merely open may be an upload or an export, which must not cost the site its only replica.
			if m := *predecessor.mountOf(file); slices.Contains(p.Locked, file) && successor.overlaps(m) {
				return busy(volume.Database, predecessor, m, fmt.Sprintf("holds a lock on %.200q", file))
			}
		}
	}

	// No shared file is locked. During startup that may still change, so the caller asks again (Undecided).
	// If no process is visible, waiting would reveal nothing, so assume the worst (Database).
	switch {
	case predecessor.Age < StartupTime:
		return busy(volume.Undecided, predecessor, shared, "has only just started")
	case len(predecessor.Processes()) == 0:
		return busy(volume.Database, predecessor, shared, "does not show its open files")
	}
	return nil
}

// knownDatabase returns the database that the container runs or is about to start, or nil.
func (c *Container) knownDatabase() *database {
	for _, db := range databases {
		runs := slices.ContainsFunc(c.Processes(), func(p process.Process) bool { return databaseOf(p.Name) == db })
		if runs || len(db.commandsOf(c)) > 0 {
			return db
		}
	}
	return nil
}
