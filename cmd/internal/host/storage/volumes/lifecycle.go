package volumes

import (
	"context"
	"fmt"
	"log/slog"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/volume"
)

// Lifecycle creates and removes volumes, and registers containers as their users.
type Lifecycle struct {
	log         *slog.Logger
	db          *state.DB
	local       *volume.Local
	guard       *fstimeout.Guard
	table       *table
	storage     *Storage
	fileSystems *FileSystems

	removeEndedReplicas func(ctx context.Context, containers []string) error // may be nil
}

// releaseLeftover removes the containers that a job or a stopped service has left on a volume that is now on another host. They
// can never start again, and would only keep the user from removing the old data. e.op must not be held.
func (l *Lifecycle) releaseLeftover(ctx context.Context, e *entry) error {
	isLeftover := e.record().MovedTo != "" && e.record().Handover.Move == ""
	if !isLeftover || l.removeEndedReplicas == nil {
		return nil
	}
	return l.removeEndedReplicas(ctx, l.table.usersOf(e))
}

// obtain returns the named volume, creating it if necessary. It atomically adds user, unless empty, so that the volume
// cannot be removed in between.
func (l *Lifecycle) obtain(want volume.Volume, user string) (e *entry, made bool, err error) {
	for {
		e, made, err := l.table.findOrAdd(want, user)
		if err != nil {
			return nil, false, err
		}

		if made { // findOrAdd has locked e.op, which serializes the operations on a volume
			err := l.make(e)
			e.op.Unlock()
			return e, true, err
		}

		e.op.Lock()    // wait for a concurrent create or remove
		gone := e.gone // it was removed, or its creation failed: try again
		e.op.Unlock()
		if !gone {
			// For is the container that the volume was created for. If that container's creation fails, the volume is
			// removed with it, unless For has been cleared.
			if creator := e.record().For; creator != user {
				l.clearCreator(e, creator) // somebody else wants it too
			}
			return e, false, nil
		}
	}
}

// make writes the record before it creates the directory, so that a crash leaves no orphaned directory. e.op must be
// held.
func (l *Lifecycle) make(e *entry) error {
	e.found = l.local.Exists(e.Name)
	// A volume can have a file system of its own. Reuse one of this name that has lost its record.
	if err := l.fileSystems.adoptFileSystem(e); err != nil {
		l.table.forget(e)
		return err
	}

	err := l.db.Add(state.Volumes, e.Name, e.record())
	if err == nil {
		if _, err = l.local.Ensure(e.Name); err == nil && !e.record().Anonymous() {
			err = l.local.Sync(e.Name) // or a power cut would look like a loss of data
		}
		if err == nil {
			l.table.publish(e.Name, events.ActionCreate, nil)
			return nil
		}
		_ = l.db.Delete(state.Volumes, e.Name)
	}
	l.table.forget(e)
	return fmt.Errorf("create %s: %w", e.Name, err)
}

// remove deletes a volume with its contents. Automatic cleanup must go through tidy, which spares data. remove marks
// the record first, so that the next daemon finishes a removal that this one could not. e.op must be held.
func (l *Lifecycle) remove(e *entry) error {
	return l.unrecord(e, func() error {
		record := *e.record()
		record.Removing = true
		if err := l.db.Put(state.Volumes, e.Name, record); err != nil {
			return err
		}
		if err := l.storage.detach(e); err != nil {
			return err
		}
		// A hung mount of the volume must not complete during the removal.
		if err := l.guard.Check(l.storage.Path(e.Name)); err != nil {
			return fmt.Errorf("remove %s: %w", e.Name, err)
		}
		return l.local.Remove(&record)
	})
}

// tidy removes a volume that no person has asked to remove. So it refuses a volume that is in use or holds data. e.op
// must be held.
func (l *Lifecycle) tidy(e *entry) error {
	if len(l.table.usersOf(e)) > 0 || l.storage.holdsData(e.Name) {
		return apierror.Conflict("volume %s is in use, or holds data", e.Name)
	}
	return l.remove(e)
}

// unmake undoes make. If the directory existed before make, only the record is deleted. e.op must be held.
func (l *Lifecycle) unmake(e *entry) error {
	if e.found {
		return l.unrecord(e, func() error { return nil })
	}
	return l.tidy(e)
}

// unrecord checks that nothing uses a volume, calls first, and deletes the volume's record if first succeeds. e.op must
// be held.
func (l *Lifecycle) unrecord(e *entry, first func() error) error {
	// condemn fails if the volume is in use or being moved. Otherwise it sets e.gone, until cancelRemoval.
	if err := l.table.condemn(e); err != nil {
		return err
	}

	err := first()
	if err == nil {
		err = l.db.Delete(state.Volumes, e.Name)
	}
	if err != nil {
		// What is left of it can still be used, and removed again.
		record := *e.record()
		record.Removing = false
		_ = l.db.Put(state.Volumes, e.Name, record)
		l.table.cancelRemoval(e)
		return err
	}

	l.table.forget(e)
	l.table.publish(e.Name, events.ActionDestroy, nil)
	return nil
}
