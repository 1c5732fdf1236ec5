package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

// InheritFiles gives a container that has never run the writable layer of the latest of its predecessors that has files.
// predecessors are container IDs, newest first. Nothing happens while that predecessor runs, or if it has another image.
// The call can be repeated, also after a crash.
func (e *Engine) InheritFiles(ctx context.Context, id string, predecessors []string) error {
	heir, err := e.cfg.Containers.Find(id)
	if err != nil {
		return err
	}
	heir.Op.Lock()
	defer heir.Op.Unlock()

	if e.hasFiles(ctx, heir) {
		return nil
	}
	for _, predecessorID := range predecessors {
		predecessor, err := e.cfg.Containers.Find(predecessorID)
		if err == nil && e.hasFiles(ctx, predecessor) {
			return e.takeLayer(ctx, heir, predecessor)
		}
	}
	return nil
}

// hasFiles reports whether a container has run, or holds the layer of one that has.
func (e *Engine) hasFiles(ctx context.Context, c *inventory.Container) bool {
	status := c.Status()
	if !status.StartedAt.IsZero() {
		return true
	}
	inode, err := e.cfg.Files.LayerInode(ctx, c.ID)
	return err == nil && inode == status.InheritedLayer
}

// takeLayer exchanges the heir's unused layer for the predecessor's. heir.Op must be held. The newer container is always
// locked first.
func (e *Engine) takeLayer(ctx context.Context, heir, predecessor *inventory.Container) error {
	if err := predecessor.AwaitOp(stepTimeout); err != nil {
		return err
	}
	defer predecessor.Op.Unlock()

	if predecessor.Removed() || predecessor.Status().Active() || predecessor.Spec().ImageID != heir.Spec().ImageID {
		return nil
	}
	inode, err := e.cfg.Files.LayerInode(ctx, predecessor.ID)
	if err != nil {
		return err
	}

	// The record comes first. A swap without a record would be repeated after a crash, and so be undone.
	heir.Edit(func(s *state.Status) { s.InheritedLayer = inode })
	if err := heir.Save(); err != nil {
		return err
	}
	return e.cfg.Files.SwapLayers(ctx, heir.ID, predecessor.ID)
}
