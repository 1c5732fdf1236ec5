package imagestore

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
	"github.com/moby/sys/mountinfo"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/image"
)

// This file has what is needed for images that are mounted and not run.

// labelMountPoint is on the snapshot of a mounted image, which keeps the layers even if the image is removed.
const labelMountPoint = "minictl/mount-point"

func mountKey(dir string) string { return "mount-" + digest.FromString(dir).Encoded() }

// Mount creates dir, and mounts an image's files there, read-only. It replaces an earlier mount.
func (s *Store) Mount(ctx context.Context, ref, dir string) error {
	ctx = s.ctx(ctx)
	img, err := s.Resolve(ctx, ref)
	if err != nil {
		return err
	}
	diffs, err := img.RootFS(ctx)
	if err != nil {
		return fmt.Errorf("read image %s: %w", ref, err)
	}
	if err := errors.Join(s.Unmount(ctx, dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}

	sn := s.client.SnapshotService(s.snapshotter)
	labels := snapshots.WithLabels(map[string]string{"containerd.io/gc.root": time.Now().UTC().Format(time.RFC3339), labelMountPoint: dir})
	mounts, err := sn.View(ctx, mountKey(dir), chainID(diffs), labels)
	if errdefs.IsNotFound(err) { // stored, but never unpacked
		if err = s.Unpack(ctx, img.Target(), nil); err == nil {
			mounts, err = sn.View(ctx, mountKey(dir), chainID(diffs), labels)
		}
	}
	if err == nil {
		err = mount.All(mounts, dir)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("mount image %s: %w", ref, err), s.Unmount(ctx, dir))
	}
	return nil
}

// Unmount undoes Mount, and removes dir. It returns nil if that is done already.
func (s *Store) Unmount(ctx context.Context, dir string) error {
	if _, err := os.Lstat(dir); err == nil {
		if err := errors.Join(mount.UnmountAll(dir, unix.MNT_DETACH), os.Remove(dir)); err != nil {
			return fmt.Errorf("unmount an image: %w", err)
		}
	}

	err := s.client.SnapshotService(s.snapshotter).Remove(s.ctx(context.WithoutCancel(ctx)), mountKey(dir))
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("unmount an image: %w", err)
	}
	return nil
}

// SweepMounts releases the layers of the mounts that a reboot has ended.
func (s *Store) SweepMounts(ctx context.Context) error {
	var ended []string
	err := s.client.SnapshotService(s.snapshotter).Walk(s.ctx(ctx), func(_ context.Context, info snapshots.Info) error {
		if isMounted, _ := mountinfo.Mounted(info.Labels[labelMountPoint]); !isMounted { // the directory may be gone too
			ended = append(ended, info.Labels[labelMountPoint])
		}
		return nil
	}, fmt.Sprintf("labels.%q", labelMountPoint))

	for _, dir := range ended {
		err = errors.Join(err, s.Unmount(ctx, dir))
	}
	return err
}

// withFiles calls fn with a directory that has an image's files.
func (s *Store) withFiles(ctx context.Context, ref string, fn func(dir string) error) error {
	ctx, release, err := s.lease(ctx)
	if err != nil {
		return err
	}
	defer release() // ends the snapshot

	img, err := s.Resolve(ctx, ref)
	if err != nil {
		return err
	}
	diffs, err := img.RootFS(ctx)
	if err == nil {
		err = s.Unpack(ctx, img.Target(), nil)
	}
	if err != nil {
		return fmt.Errorf("read image %s: %w", ref, err)
	}
	return s.withLayers(ctx, diffs, fn)
}

// withLayers calls fn with a directory that has the files of some unpacked layers. ctx must have a lease.
func (s *Store) withLayers(ctx context.Context, diffs []digest.Digest, fn func(dir string) error) error {
	mounts, err := s.client.SnapshotService(s.snapshotter).View(ctx, "read-"+rand.Text(), chainID(diffs))
	if err != nil {
		return fmt.Errorf("read an image's layers: %w", err)
	}
	return mount.WithReadonlyTempMount(ctx, mounts, fn)
}

// CopyFile writes one file of an image to w.
func (s *Store) CopyFile(ctx context.Context, ref, name string, w io.Writer) error {
	return s.withFiles(ctx, ref, func(dir string) error {
		file, err := os.OpenInRoot(dir, name)
		if errors.Is(err, os.ErrNotExist) {
			return fmt.Errorf("image %s has no file %s: %w", ref, name, errdefs.ErrNotFound)
		}
		if err != nil {
			return err
		}
		defer file.Close()
		_, err = io.Copy(w, file)
		return err
	})
}

// AddLayer makes an image of base, which may be empty, and a layer's tar archive. The image has no platform, so every host takes it.
// With flatten, all layers become one, without the files that are hidden in them.
func (s *Store) AddLayer(ctx context.Context, in io.Reader, ref, base string, flatten bool) error {
	name, err := image.NewName(ref)
	if err != nil {
		return err
	}
	ctx, release, err := s.lease(ctx)
	if err != nil {
		return err
	}
	defer release()

	return s.withSpaceGuard(ctx, func(ctx context.Context) error {
		layers, diffs, err := s.baseLayers(ctx, base)
		if err != nil {
			return err
		}
		plain, err := decompress(ctx, bufio.NewReader(in))
		if err != nil {
			return err
		}
		defer plain.Close()
		layer, err := s.writeStream(ctx, ocispec.MediaTypeImageLayer, contextReader{ctx, plain})
		if err != nil {
			return err
		}

		layers, diffs = append(layers, layer), append(diffs, layer.Digest)
		if flatten {
			if layer, err = s.flatten(ctx, layers, diffs); err != nil {
				return err
			}
			layers, diffs = []ocispec.Descriptor{layer}, []digest.Digest{layer.Digest}
		}

		config := dockerspec.DockerOCIImage{Image: ocispec.Image{
			Created: new(time.Now().UTC()),
			RootFS:  ocispec.RootFS{Type: "layers", DiffIDs: diffs},
		}}
		_, err = s.createImage(ctx, name, "", layers, config)
		return err
	})
}

// baseLayers returns the layers for AddLayer, and the digests of their plain contents. ctx must have a lease.
func (s *Store) baseLayers(ctx context.Context, base string) ([]ocispec.Descriptor, []digest.Digest, error) {
	if base == "" {
		return nil, nil, nil
	}

	img, err := s.Resolve(ctx, base)
	if err != nil {
		return nil, nil, err
	}
	if err := s.leaseBlob(ctx, img.Target()); err != nil {
		return nil, nil, err
	}
	manifest, config, err := readImage(ctx, s.client.ContentStore(), img.Target())
	return manifest.Layers, config.RootFS.DiffIDs, err
}

// flatten stores the files of some layers as one plain layer. ctx must have a lease.
func (s *Store) flatten(ctx context.Context, layers []ocispec.Descriptor, diffs []digest.Digest) (layer ocispec.Descriptor, err error) {
	for i, l := range layers {
		if _, err := s.apply(ctx, l, diffs[:i+1]); err != nil {
			return layer, fmt.Errorf("unpack layer %s: %w", l.Digest, err)
		}
	}
	err = s.withLayers(ctx, diffs, func(dir string) error {
		root, err := archive.Open(dir)
		if err != nil {
			return err
		}
		defer root.Close()

		r, w := io.Pipe()
		var packing sync.WaitGroup
		packing.Go(func() { w.CloseWithError(root.Pack(ctx, w, "/", archive.PackOptions{})) })
		defer packing.Wait()
		defer r.Close()

		layer, err = s.writeStream(ctx, ocispec.MediaTypeImageLayer, r)
		return err
	})
	return layer, err
}
