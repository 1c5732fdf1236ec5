package images

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/image/bundle"
)

// This file puts images into an off-site backup, as a tar archive of an OCI layout. Unlike save and load, it reads from any member, and
// keeps the digests by which services name their images.

// bundleBuilder collects the images of a backup.
type bundleBuilder struct {
	added      []bundle.Image
	images     *Images
	blobs      map[digest.Digest]heldBlob
	unreadable map[string]error // by reference
}

type heldBlob struct {
	size    int64
	holders []cluster.Node // the hosts to try, in that order
	refs    []string       // the images that need the blob
}

// NewBundle returns an empty bundle.
func (i *Images) NewBundle() bundle.Builder {
	return &bundleBuilder{images: i, blobs: map[digest.Digest]heldBlob{}}
}

// Images implements bundle.Builder.
func (b *bundleBuilder) Images() []bundle.Image {
	return xslices.Filter(b.added, func(added bundle.Image) bool { return b.unreadable[added.Ref] == nil })
}

// Unreadable implements bundle.Builder.
func (b *bundleBuilder) Unreadable() map[string]error { return b.unreadable }

// Size implements bundle.Builder.
func (b *bundleBuilder) Size() (total int64) {
	for _, blob := range b.blobs {
		total += blob.size
	}
	return total
}

// Add implements bundle.Builder.
func (b *bundleBuilder) Add(ctx context.Context, ref string) error {
	i := b.images
	holders := i.offers(ctx, ref)
	isBuilt := i.cfg.Needs.Origin(ctx, ref).Built
	tagged, _ := latest(i.offers(ctx, image.TagOf(ref)))
	isOwn := isBuilt || tagged.Local
	newest, isHeld := latest(holders)
	if down := i.down(); !isHeld && (isOwn || down != "") {
		return fmt.Errorf("no host that is up has it%s", down)
	}
	if !isHeld {
		return bundle.ErrNowhere
	}

	saved := bundle.Image{Ref: ref, Root: newest.Root, Platforms: newest.Platforms}
	if isOwn && !isBuilt && tagged.Root.Digest == saved.Root.Digest {
		saved.Tagged = tagged.Tagged
	}
	children, err := b.addManifest(ctx, ref, saved.Root, holders)
	if err != nil {
		return err
	}
	for _, child := range children {
		// The hosts have only the platforms that they run.
		if _, err := b.addManifest(ctx, ref, child, holders); err == nil {
			saved.Manifests = append(saved.Manifests, child)
		} else if !errdefs.IsNotFound(err) {
			return err
		}
	}
	b.added = append(b.added, saved)
	return nil
}

// addManifest adds a manifest with its layers, or an index, from the first host that has it. It returns the entries of an index.
func (b *bundleBuilder) addManifest(
	ctx context.Context, ref string, desc ocispec.Descriptor, holders []offer,
) (_ []ocispec.Descriptor, err error) {
	if desc.Size > maxRoot {
		return nil, fmt.Errorf("manifest %s is too large", desc.Digest)
	}
	for i, holder := range holders {
		var encoded []byte
		if encoded, err = b.readBlob(ctx, desc, holder.node); err != nil {
			continue
		}
		var manifest struct {
			Config            ocispec.Descriptor
			Layers, Manifests []ocispec.Descriptor
		}
		if err := json.Unmarshal(encoded, &manifest); err != nil {
			return nil, fmt.Errorf("read manifest %s: %w", desc.Digest, err)
		}
		for _, part := range append(manifest.Layers, manifest.Config, desc) {
			if part.Digest.Validate() == nil { // an index has no config
				b.addBlob(ref, part, holders[i:])
			}
		}
		return manifest.Manifests, nil
	}
	return nil, err
}

// addBlob records that an image needs a blob, and which hosts may have it.
func (b *bundleBuilder) addBlob(ref string, desc ocispec.Descriptor, holders []offer) {
	blob := b.blobs[desc.Digest]
	blob.size = desc.Size
	blob.refs = append(blob.refs, ref)
	for _, holder := range holders {
		if !slices.ContainsFunc(blob.holders, func(listed cluster.Node) bool { return listed.ID == holder.node.ID }) {
			blob.holders = append(blob.holders, holder.node)
		}
	}
	b.blobs[desc.Digest] = blob
}

func (b *bundleBuilder) openBlob(ctx context.Context, id digest.Digest, holder cluster.Node) (io.ReadCloser, error) {
	if err := id.Validate(); err != nil {
		return nil, err
	}
	content, err := streamBlob.Open(ctx, b.images.cfg.Peers, holder.ID, blobRequest{Digest: id})
	if err != nil {
		return nil, fmt.Errorf("read blob %s on %s: %w", id, holder.Name, err)
	}
	return content, nil
}

// copyVerified verifies what it copies, because the holder may be a worker or have a bad disk. It returns how much it has written.
func copyVerified(w io.Writer, content io.Reader, id digest.Digest, size int64, holder cluster.Node) (int64, error) {
	verifier := id.Verifier()
	written, err := io.CopyN(io.MultiWriter(w, verifier), content, size)
	if err != nil {
		return written, fmt.Errorf("read blob %s on %s: %w", id, holder.Name, err)
	}
	if !verifier.Verified() {
		return written, fmt.Errorf("blob %s is damaged on %s", id, holder.Name)
	}
	return written, nil
}

func (b *bundleBuilder) readBlob(ctx context.Context, desc ocispec.Descriptor, holder cluster.Node) ([]byte, error) {
	content, err := b.openBlob(ctx, desc.Digest, holder)
	if err != nil {
		return nil, err
	}
	defer content.Close()

	var blob bytes.Buffer
	_, err = copyVerified(&blob, content, desc.Digest, desc.Size, holder)
	return blob.Bytes(), err
}

// zeros is an endless stream of zero bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) {
	clear(p)
	return len(p), nil
}

// writeBlob adds one host's blob to the archive. readErr says why the host could not give it, and err why the archive cannot go on.
// What was written cannot be taken back, so a bad blob keeps its entry. A later entry of that name replaces it, as in any tar archive.
func (b *bundleBuilder) writeBlob(ctx context.Context, out *tar.Writer, id digest.Digest, holder cluster.Node) (readErr, err error) {
	content, readErr := b.openBlob(ctx, id, holder)
	if readErr != nil {
		return readErr, ctx.Err()
	}
	defer content.Close()

	size := b.blobs[id].size
	name := path.Join(ocispec.ImageBlobsDir, id.Algorithm().String(), id.Encoded())
	if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: size}); err != nil {
		return nil, err
	}
	written, readErr := copyVerified(out, content, id, size, holder)
	if ctx.Err() != nil {
		return readErr, ctx.Err()
	}
	// If it was the write that has failed, out returns that error again.
	if _, err := io.CopyN(out, zeros{}, size-written); err != nil {
		return readErr, err
	}
	return readErr, out.Flush()
}

// writeBlobs writes each blob from the first host that can give it, and records the images that lack one.
func (b *bundleBuilder) writeBlobs(ctx context.Context, out *tar.Writer) (err error) {
	b.unreadable = map[string]error{}
	for _, id := range slices.Sorted(maps.Keys(b.blobs)) {
		var firstErr, readErr error
		for _, holder := range b.blobs[id].holders {
			if readErr, err = b.writeBlob(ctx, out, id, holder); err != nil {
				return err
			}
			if readErr == nil {
				break
			}
			firstErr = cmp.Or(firstErr, readErr)
		}

		if readErr != nil {
			for _, ref := range b.blobs[id].refs {
				b.unreadable[ref] = firstErr
			}
		}
	}
	return nil
}

// Write writes the archive. The same images give the same bytes, which a backup need not send again.
func (b *bundleBuilder) Write(ctx context.Context, w io.Writer) error {
	out := tar.NewWriter(w)
	if err := b.writeBlobs(ctx, out); err != nil {
		return err
	}

	index := ocispec.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageIndex}
	named := map[string]bool{}
	for _, saved := range b.Images() {
		if tag := image.TagOf(saved.Ref); !named[tag] {
			named[tag] = true
			saved.Root.Annotations = map[string]string{ocispec.AnnotationRefName: tag}
		}
		index.Manifests = append(index.Manifests, saved.Root)
	}
	if err := addJSONFile(out, ocispec.ImageIndexFile, index); err != nil {
		return err
	}
	if err := addJSONFile(out, ocispec.ImageLayoutFile, ocispec.ImageLayout{Version: ocispec.ImageLayoutVersion}); err != nil {
		return err
	}
	return out.Close()
}

func addJSONFile[T any](out *tar.Writer, name string, value T) error {
	encoded, err := json.Marshal(value)
	if err != nil {
		return err
	}
	if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o644, Size: int64(len(encoded))}); err != nil {
		return err
	}
	_, err = out.Write(encoded)
	return err
}

// RestoreBundle stores the images of a bundle's archive on this host, from which the others fetch them.
func (i *Images) RestoreBundle(ctx context.Context, all []bundle.Image, archive *io.SectionReader) error {
	blobs, err := locateBlobs(archive)
	if err != nil {
		return err
	}
	open := func(_ context.Context, id digest.Digest, offset int64) (io.ReadCloser, error) {
		blob := blobs[id.Encoded()]
		if blob == nil {
			return nil, errdefs.ErrNotFound.WithMessage("the backup lacks blob " + id.String())
		}
		return io.NopCloser(io.NewSectionReader(blob, offset, blob.Size()-offset)), nil
	}
	for _, saved := range all {
		if i.needsOtherArchitecture(saved) {
			continue
		}
		if err := i.restoreImage(ctx, saved, image.Source{Name: "the backup", Open: open}); err != nil {
			return fmt.Errorf("image %s: %w", api.ShortImage(saved.Ref), err)
		}
	}
	return nil
}

// needsOtherArchitecture reports whether the hosts must pull an image from its registry: the image exists for this host's architecture,
// but the backup has it only for architectures that no member has.
func (i *Images) needsOtherArchitecture(saved bundle.Image) bool {
	isUsable := func(manifest ocispec.Descriptor) bool {
		return manifest.Platform == nil || platforms.Default().Match(*manifest.Platform) ||
			slices.ContainsFunc(i.cfg.Members.Members(), func(m cluster.Member) bool { return m.Arch == image.Processor(*manifest.Platform) })
	}
	existsForThisHost := slices.ContainsFunc(saved.Platforms, platforms.Default().Match)
	return existsForThisHost && len(saved.Manifests) > 0 && !slices.ContainsFunc(saved.Manifests, isUsable)
}

func (i *Images) restoreImage(ctx context.Context, saved bundle.Image, from image.Source) error {
	isForeign := func(p ocispec.Platform) bool { return !platforms.Default().Match(p) }
	available := saved.Platforms
	if len(saved.Manifests) > 0 {
		available = nil
	}
	for _, manifest := range saved.Manifests {
		if manifest.Platform == nil {
			continue
		}
		available = append(available, *manifest.Platform)
		if isForeign(*manifest.Platform) {
			// A name keeps only one platform's layers, so those for other hosts get names of their own.
			part := from
			part.Root = manifest
			part.Platform = platforms.Format(*manifest.Platform)
			if err := i.cfg.Exchange.PullFrom(ctx, image.Repository(saved.Ref)+"@"+manifest.Digest.String(), part, image.Quiet{}); err != nil {
				return err
			}
		}
	}

	from.Root = saved.Root
	if len(available) > 0 && !slices.ContainsFunc(available, platforms.Default().Match) {
		from.Platform = platforms.Format(available[0])
	}
	// An image of no release may be the only copy of one that a user has loaded.
	pullCtx := ctx
	if i.cfg.Needs.Origin(ctx, saved.Ref).Released {
		pullCtx = image.Manage(ctx)
	}
	if err := i.cfg.Exchange.PullFrom(pullCtx, saved.Ref, from, image.Quiet{}); err != nil {
		return err
	}
	i.publishPull(ctx, saved.Ref)
	if saved.Tagged.IsZero() {
		return nil
	}
	from.Local = true
	from.Tagged = saved.Tagged
	return i.cfg.Exchange.PullFrom(ctx, image.TagOf(saved.Ref), from, image.Quiet{})
}

// locateBlobs returns the files of a tar archive by their base names.
func locateBlobs(archive *io.SectionReader) (map[string]*io.SectionReader, error) {
	blobs := map[string]*io.SectionReader{}
	files := tar.NewReader(archive)
	for {
		header, err := files.Next()
		if errors.Is(err, io.EOF) {
			return blobs, nil
		}
		if err != nil {
			return nil, err
		}
		start, _ := archive.Seek(0, io.SeekCurrent) // cannot fail
		blobs[path.Base(header.Name)] = io.NewSectionReader(archive, start, header.Size)
	}
}
