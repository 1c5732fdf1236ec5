package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

// InheritFiles gives a container that has never run the writable layer of the latest of its predecessors that has files.
// predecessors are container IDs, newest first. Nothing happens while that predecessor runs, or if it has another image.
// The call can be repeated, also after a crash.
func (fsys *Filesystems) InheritFiles(ctx context.Context, id string, predecessors []string) error {
	heir, err := fsys.containers.Find(id)
	if err != nil {
		return err
	}
	heir.Op.Lock()
	defer heir.Op.Unlock()

	if fsys.hasFiles(ctx, heir) {
		return nil
	}
	for _, predecessorID := range predecessors {
		predecessor, err := fsys.containers.Find(predecessorID)
		if err == nil && fsys.hasFiles(ctx, predecessor) {
			return fsys.takeLayer(ctx, heir, predecessor)
		}
	}
	return nil
}

// hasFiles reports whether a container has run, or holds the layer of one that has.
func (fsys *Filesystems) hasFiles(ctx context.Context, c *inventory.Container) bool {
	status := c.Status()
	if !status.StartedAt.IsZero() {
		return true
	}
	inode, err := fsys.files.LayerInode(ctx, c.ID)
	return err == nil && inode == status.InheritedLayer
}

// takeLayer exchanges the heir's unused layer for the predecessor's. heir.Op must be held. The newer container is always
// locked first.
func (fsys *Filesystems) takeLayer(ctx context.Context, heir, predecessor *inventory.Container) error {
	if err := predecessor.AwaitOp(stepTimeout); err != nil {
		return err
	}
	defer predecessor.Op.Unlock()

	if predecessor.Removed() || predecessor.Status().Active() || predecessor.Spec().ImageID != heir.Spec().ImageID {
		return nil
	}
	inode, err := fsys.files.LayerInode(ctx, predecessor.ID)
	if err != nil {
		return err
	}

	// The record comes first. A swap without a record would be repeated after a crash, and so be undone.
	heir.Edit(func(s *state.Status) { s.InheritedLayer = inode })
	if err := heir.Save(); err != nil {
		return err
	}
	heir.Pristine.Store(false)
	return fsys.files.SwapLayers(ctx, heir.ID, predecessor.ID)
}
