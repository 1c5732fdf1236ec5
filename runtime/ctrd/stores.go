package ctrd

import (
	"context"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/core/snapshots/storage"
	"github.com/containerd/containerd/v2/plugins"
	overlayfs "github.com/containerd/containerd/v2/plugins/snapshots/overlay"
	"github.com/containerd/platforms"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// registerStores registers containerd's own stores of blobs and layers, each with one quicker method. They have the IDs of
// containerd's plugins, and so their directories.
func registerStores() {
	registry.Register(&plugin.Registration{
		Type: plugins.ContentPlugin,
		ID:   "content",
		InitFn: func(ic *plugin.InitContext) (any, error) {
			return imagestore.OpenBlobFiles(ic.Properties[plugins.PropertyRootDir])
		},
	})

	registry.Register(&plugin.Registration{
		Type: plugins.SnapshotPlugin,
		ID:   overlay,
		InitFn: func(ic *plugin.InitContext) (any, error) {
			ic.Meta.Platforms = append(ic.Meta.Platforms, platforms.DefaultSpec())
			return newOverlayLayers(ic.Properties[plugins.PropertyRootDir])
		},
	})
}

// overlayLayers is containerd's snapshotter for overlayfs, but deletes several files at once. Much of a deletion is waiting for
// the disk.
type overlayLayers struct {
	snapshots.Snapshotter
	records *storage.MetaStore
	dir     string // has a directory for each layer, named by its ID in records
}

// So many layers are deleted at once, and so many files of each.
const (
	concurrentLayers = 4
	concurrentFiles  = 8
)

func newOverlayLayers(root string) (*overlayLayers, error) {
	records, err := storage.NewMetaStore(filepath.Join(root, "metadata.db"))
	if err != nil {
		return nil, err
	}
	layers, err := overlayfs.NewSnapshotter(root, overlayfs.AsynchronousRemove, overlayfs.WithMetaStore(records))
	return &overlayLayers{Snapshotter: layers, records: records, dir: filepath.Join(root, "snapshots")}, err
}

// Cleanup implements snapshots.Cleaner. It deletes the directories of removed layers.
func (o *overlayLayers) Cleanup(ctx context.Context) error {
	removed, err := o.removedLayers(ctx)
	if err != nil {
		return err
	}
	dir, err := os.OpenRoot(o.dir)
	if err != nil {
		return err
	}
	defer dir.Close()

	var g errgroup.Group
	g.SetLimit(concurrentLayers)
	for _, name := range removed {
		g.Go(func() error {
			emptyDir(dir, name)
			return dir.RemoveAll(name)
		})
	}
	return g.Wait()
}

// removedLayers returns the names of the directories that have no record.
func (o *overlayLayers) removedLayers(ctx context.Context) (names []string, _ error) {
	// A layer's directory is created in a writing transaction, so none appears during this one.
	ctx, tx, err := o.records.TransactionContext(ctx, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback() }()

	ids, err := storage.IDMap(ctx)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(o.dir)
	for _, entry := range entries {
		if _, exists := ids[entry.Name()]; !exists {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

// emptyDir deletes as much of a directory's content as it can. It follows no symbolic link out of parent.
func emptyDir(parent *os.Root, name string) {
	dir, err := parent.OpenRoot(name)
	if err != nil {
		return
	}
	defer dir.Close()

	var g errgroup.Group
	g.SetLimit(concurrentFiles)
	entries, _ := fs.ReadDir(dir.FS(), ".")
	for _, entry := range entries {
		if entry.IsDir() {
			emptyDir(dir, entry.Name())
		}
		g.Go(func() error { return dir.Remove(entry.Name()) })
	}
	_ = g.Wait()
}
