package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/image"
)

// labelIndex, followed by an index's digest, is a label on a manifest. It keeps the multi-platform index that the
// manifest was pulled through from garbage collection. A host that requests the image by the index's digest needs the
// index to verify the manifest. A manifest has several such labels if the index has changed only for another platform.
const labelIndex = "containerd.io/gc.ref.content.index."

// Offer describes the local image with a name or digest to another host, which may then download it. For a missing
// image it returns docker's error.
func (t *Transfers) Offer(ctx context.Context, ref string) (image.Offer, error) {
	ctx = t.store.ctx(ctx)
	name, err := image.ParseName(ref)
	if err != nil {
		return image.Offer{}, err
	}
	recs, _, err := t.store.recordsWith(ctx, keysOf(name.String())...)
	if err != nil {
		return image.Offer{}, err
	}

	digested, byDigest := name.(reference.Digested)
	for _, rec := range recs {
		if !byDigest && rec.Name != name.String() {
			continue
		}
		root := t.rootOf(ctx, rec)
		// A digest may name either the index or the platform's manifest.
		if byDigest && root.Digest != digested.Digest() {
			if root = bare(rec.Target); root.Digest != digested.Digest() {
				continue
			}
		}

		o, err := t.offerOf(ctx, root)
		// An image that was tagged with a date ahead of this host's clock reports that later date, so that hosts agree
		// on which image is newer.
		if kept := t.store.keptDate(ctx, rec.Target.Digest); kept.After(o.Stored) {
			o.Stored = kept
		}
		if !byDigest {
			// A tag without a registry digest was built, loaded or set in the cluster.
			o.Tagged, o.Local = rec.tagged(), rec.Labels[labelRepoDigest] == ""
			o.Requests = rec.requests()
		}
		return o, err
	}
	return image.Offer{}, image.NotFound(ref)
}

// Parts returns the digests of the blobs that another host may ask for after Offer.
func (t *Transfers) Parts(ctx context.Context, ref string) (parts []digest.Digest, err error) {
	o, err := t.Offer(ctx, ref)
	if err != nil {
		return nil, err
	}

	ctx = t.store.ctx(ctx)
	for queue := []ocispec.Descriptor{o.Root}; len(queue) > 0; queue = queue[1:] {
		if slices.Contains(parts, queue[0].Digest) {
			continue
		}

		below, err := images.Children(ctx, t.store.client.ContentStore(), queue[0])
		if err != nil && !errdefs.IsNotFound(err) { // other platforms' manifests are not stored
			return nil, fmt.Errorf("read manifest %s: %w", queue[0].Digest, err)
		}
		parts, queue = append(parts, queue[0].Digest), append(queue, below...)
	}
	return parts, nil
}

// offerOf describes a stored manifest or index.
func (t *Transfers) offerOf(ctx context.Context, root ocispec.Descriptor) (image.Offer, error) {
	info, err := t.store.client.ContentStore().Info(ctx, root.Digest)
	if err != nil {
		return image.Offer{}, fmt.Errorf("read manifest %s: %w", root.Digest, err)
	}

	stored := remotes.FetcherFunc(t.fetchStored)
	platforms, err := platformsOf(ctx, stored, root)
	volumes := volumesOf(ctx, stored, root)
	return image.Offer{Root: root, Stored: info.CreatedAt, Platforms: platforms, Volumes: volumes}, err
}

// rootOf returns the index that the image was pulled through if it is stored, or else the manifest.
func (t *Transfers) rootOf(ctx context.Context, rec record) ocispec.Descriptor {
	_, d, _ := strings.Cut(rec.Labels[labelRepoDigest], "@")
	cs := t.store.client.ContentStore()
	info, err := cs.Info(ctx, digest.Digest(d))
	if d == "" || d == rec.Target.Digest.String() || err != nil {
		return bare(rec.Target)
	}
	root := ocispec.Descriptor{Digest: info.Digest, Size: info.Size}
	var index ocispec.Index
	if err := readJSON(ctx, cs, root, &index); err != nil {
		return bare(rec.Target)
	}
	root.MediaType = cmp.Or(index.MediaType, ocispec.MediaTypeImageIndex)
	return root
}

// keepIndex protects index from garbage collection for as long as manifest exists.
func (s *Store) keepIndex(ctx context.Context, index, manifest ocispec.Descriptor) error {
	if index.Digest == manifest.Digest {
		return nil
	}

	label := labelIndex + index.Digest.Encoded()
	info := content.Info{Digest: manifest.Digest, Labels: map[string]string{label: index.Digest.String()}}
	if _, err := s.client.ContentStore().Update(ctx, info, "labels."+label); err != nil {
		return fmt.Errorf("keep index %s: %w", index.Digest, err)
	}
	return nil
}

// Blob opens a blob at offset.
func (t *Transfers) Blob(ctx context.Context, d digest.Digest, offset int64) (io.ReadCloser, error) {
	ra, err := t.store.client.ContentStore().ReaderAt(t.store.ctx(ctx), ocispec.Descriptor{Digest: d})
	if err != nil {
		return nil, fmt.Errorf("read blob %s: %w", d, err)
	}
	if offset < 0 || offset > ra.Size() {
		ra.Close()
		return nil, fmt.Errorf("read blob %s from %d of %d bytes: %w", d, offset, ra.Size(), errdefs.ErrOutOfRange)
	}
	return section{io.NewSectionReader(ra, offset, ra.Size()-offset), ra}, nil
}

type section struct {
	io.Reader
	io.Closer
}

// PullFrom is like Pull, but fetches from another host. It skips stored blobs, verifies digests and resumes interrupted
// transfers. If ref has a digest, the source must match it.
func (t *Transfers) PullFrom(ctx context.Context, ref string, from image.Source, p image.Progress) error {
	return t.pull(ctx, ref, from.Platform, p, func(ctx context.Context, pl *pull) error {
		if d, ok := pl.name.(reference.Digested); ok && d.Digest() != from.Root.Digest {
			return fmt.Errorf("%s offers %s: %w", from.Name, from.Root.Digest, errdefs.ErrFailedPrecondition)
		}
		// The copy keeps the source's date, or else an old image would appear to be the cluster's newest.
		pl.local, pl.tagged = from.Local, cmp.Or(from.Tagged, from.Stored)
		pl.fetcher = remotes.FetcherFunc(func(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
			return &remoteBlob{open: func(offset int64) (io.ReadCloser, error) {
				rc, err := from.Open(ctx, d.Digest, offset)
				return section{io.LimitReader(rc, d.Size-offset), rc}, err // the source must not fill the disk
			}}, nil
		})
		pl.out.Status("Pulling from "+from.Name, tagOf(pl.name), 0, 0)
		return pl.fetchImage(ctx, from.Root)
	})
}

// remoteBlob is a blob on another host, opened on the first read.
type remoteBlob struct {
	open func(offset int64) (io.ReadCloser, error)
	at   int64
	rc   io.ReadCloser
}

// Read implements io.Reader.
func (d *remoteBlob) Read(b []byte) (int, error) {
	if d.rc == nil {
		rc, err := d.open(d.at)
		if err != nil {
			return 0, err
		}
		d.rc = rc
	}
	return d.rc.Read(b)
}

// Seek implements io.Seeker for resuming a transfer. It works only before the first read.
func (d *remoteBlob) Seek(offset int64, whence int) (int64, error) {
	if d.rc != nil || whence != io.SeekStart {
		return 0, errors.ErrUnsupported
	}
	d.at = offset
	return offset, nil
}

// Close implements io.Closer.
func (d *remoteBlob) Close() error {
	if d.rc == nil {
		return nil
	}
	return d.rc.Close()
}
