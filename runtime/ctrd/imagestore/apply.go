package imagestore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/containerd/containerd/v2/core/diff"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/identity"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/ctrd/writeback"
)

// These labels are set on a layer's snapshot once its files are complete and synced. They hold the layer's directory,
// and the result of tally at that time. A layer without the labels was unpacked by a version of minictl that did not
// sync, and a power cut may have emptied its files.
const (
	labelDir   = "minictl/dir"
	labelTally = "minictl/tally"
)

// apply unpacks and syncs the last layer of diffs, unless the layer is intact. It reports whether it made a repair.
func (s *Store) apply(ctx context.Context, blob ocispec.Descriptor, diffs []digest.Digest) (repaired bool, err error) {
	sn := s.client.SnapshotService(s.snapshotter)
	name, top := chainID(diffs), len(diffs)-1

	// An existing layer may belong only to an image that is being removed, so a containerd lease protects the layer
	// from garbage collection before it is checked. The commit leases a new one.
	if _, err := sn.Stat(ctx, name); !errdefs.IsNotFound(err) {
		if err := s.leaseLayer(ctx, name); err != nil {
			return false, err
		}
		if s.intact(ctx, sn, name) {
			return false, nil
		}
	}

	key := fmt.Sprintf(snapshots.UnpackKeyFormat, rand.Text(), name)
	mounts, err := s.prepare(ctx, key, chainID(diffs[:top]))
	if err != nil {
		return false, err
	}
	isCommitted := false
	defer func() {
		if !isCommitted {
			_ = sn.Remove(context.WithoutCancel(ctx), key)
		}
	}()

	stopWriteback := writeback.Start(ctx, topDir(mounts))
	got, err := s.client.DiffService().Apply(ctx, blob, mounts, diff.WithSyncFs(true))
	stopWriteback()
	if err != nil {
		return false, err
	}
	if got.Digest != diffs[top] {
		return false, fmt.Errorf("its contents have the digest %s, and the image's configuration says %s", got.Digest, diffs[top])
	}

	fresh := topDir(mounts) // the directory with the files that were just unpacked
	err = sn.Commit(ctx, name, key, snapshots.WithLabels(integrityLabels(fresh)))
	if isCommitted = err == nil; isCommitted {
		s.catalog.checked.Store(name, true)
	}
	if !errdefs.IsAlreadyExists(err) {
		return false, err
	}
	// The layer exists already: either it failed the check above, or another pull has just committed it.
	return s.repair(ctx, sn, name, fresh)
}

// prepare creates the snapshot into which a layer is unpacked.
func (s *Store) prepare(ctx context.Context, key, parent string) (mounts []mount.Mount, err error) {
	err = s.batch(ctx, func(ctx context.Context) error {
		mounts, err = s.client.SnapshotService(s.snapshotter).Prepare(ctx, key, parent)
		return err
	})
	return mounts, err
}

// recheck has the files of existing layers counted again, whatever this process knows of them. Images that are unpacked under one
// lease may share it, also concurrently. Each layer is then applied once.
type recheck struct{ runs sync.Map } // by chain ID

// applyWith is apply, as part of a recheck unless that is nil.
func (s *Store) applyWith(ctx context.Context, r *recheck, blob ocispec.Descriptor, diffs []digest.Digest) (repaired bool, err error) {
	if r == nil {
		return s.apply(ctx, blob, diffs)
	}

	name := chainID(diffs)
	run, isShared := r.runs.LoadOrStore(name, sync.OnceValues(func() (bool, error) {
		s.catalog.checked.Delete(name)
		return s.apply(ctx, blob, diffs)
	}))
	repaired, err = run.(func() (bool, error))()
	return repaired && !isShared, err
}

// repair replaces the files of a layer that differ from those in fresh. It works in place, because containers and other
// layers may lie on top.
func (s *Store) repair(ctx context.Context, sn snapshots.Snapshotter, name, fresh string) (repaired bool, err error) {
	s.repairing.Lock()
	defer s.repairing.Unlock()
	if s.intact(ctx, sn, name) { // another pull was faster
		return false, nil
	}

	view := "repair-" + rand.Text()
	mounts, err := sn.View(ctx, view, name)
	if gone, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(gone, fs.ErrNotExist) { // even its directory was lost
		_ = os.MkdirAll(gone.Path, 0o700)
		mounts, err = sn.View(ctx, view, name)
	}
	if err != nil {
		return false, err
	}
	defer func() { _ = sn.Remove(context.WithoutCancel(ctx), view) }()

	dir := topDir(mounts)
	if repaired, err = archive.Mend(ctx, dir, fresh); err != nil {
		return false, fmt.Errorf("repair its files: %w", err)
	}
	if repaired {
		s.log.Warn("repaired a damaged layer; restart the containers that run on it", "layer", name)
	}

	_, err = sn.Update(ctx, snapshots.Info{Name: name, Labels: integrityLabels(dir)}, "labels."+labelDir, "labels."+labelTally)
	return repaired, err
}

// intact reports whether a layer exists, and still has the entry count and size that its labels record. Counting visits every
// file, so each process does it once: what damages a layer is a power cut, and that ends the process too.
func (s *Store) intact(ctx context.Context, sn snapshots.Snapshotter, name string) bool {
	info, err := sn.Stat(ctx, name)
	dir := info.Labels[labelDir]
	if err != nil || dir == "" {
		return false
	}
	if _, ok := s.catalog.checked.Load(name); ok {
		_, err := os.Stat(dir)
		return err == nil
	}

	if info.Labels[labelTally] != tally(dir) {
		return false
	}
	s.catalog.checked.Store(name, true)
	return true
}

func integrityLabels(dir string) map[string]string {
	return map[string]string{labelDir: dir, labelTally: tally(dir)}
}

// tally returns the number of entries in dir and the total size of its files. Unreadable entries are skipped.
func tally(dir string) string {
	var entries, size int64
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil
		}

		entries++
		if info, err := d.Info(); err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return fmt.Sprintf("%d entries, %d bytes", entries, size)
}

// topDir returns the directory of the topmost layer in a snapshot's mounts.
func topDir(mounts []mount.Mount) string {
	m := mounts[0]
	for _, prefix := range []string{"upperdir=", "lowerdir="} {
		for _, o := range m.Options {
			if dirs, ok := strings.CutPrefix(o, prefix); ok {
				dir, _, _ := strings.Cut(dirs, ":")
				return dir
			}
		}
	}
	return m.Source
}

// chainID returns the name of the snapshot that has these layers, or "" for none.
func chainID(diffs []digest.Digest) string {
	return identity.ChainID(slices.Clone(diffs)).String() // it writes into its argument
}
