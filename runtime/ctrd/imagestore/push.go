package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/image"
)

// Push sends an image to its registry, reporting progress as docker does. If all is set, it pushes every tag of the
// repository. auth may be nil.
func (t *Transfers) Push(ctx context.Context, ref string, all bool, auth *image.Auth, p image.Progress) error {
	name, err := reference.ParseNormalizedNamed(ref)
	if err != nil {
		return fmt.Errorf("push: %w: %w", err, errdefs.ErrInvalidArgument)
	}

	if _, ok := name.(reference.Digested); ok {
		return fmt.Errorf("cannot push a digest reference: %w", errdefs.ErrInvalidArgument)
	}

	ctx, release, err := t.store.lease(ctx)
	if err != nil {
		return fmt.Errorf("push %s: %w", ref, err)
	}
	defer release()

	recs, byID, err := t.store.records(ctx)
	if err != nil {
		return err
	}

	tags := []string{image.Familiar(reference.TagNameOnly(name).String())}
	if all {
		tags = slices.Sorted(maps.Keys(image.Tags(newestFirst(byID), reference.TrimNamed(name).String())))
	}

	recs = slices.DeleteFunc(recs, func(rec record) bool { return !slices.Contains(tags, image.Familiar(rec.Name)) })
	if len(recs) == 0 {
		what := "tag: " + reference.FamiliarString(reference.TagNameOnly(name))
		if all {
			what = "repository: " + reference.FamiliarName(name)
		}
		return errdefs.ErrNotFound.WithMessage("An image does not exist locally with the " + what)
	}

	for _, rec := range recs {
		if err := t.store.leaseBlob(ctx, rec.Target); err != nil {
			return fmt.Errorf("push %s: %w", image.Familiar(rec.Name), err)
		}
	}

	out := &lockedProgress{p: p}
	out.Status("The push refers to repository ["+reference.TrimNamed(name).String()+"]", "", 0, 0)
	for _, rec := range recs {
		if err := t.pushOne(ctx, rec, auth, out); err != nil {
			return err
		}
	}
	return nil
}

// pushOne pushes one tag.
func (t *Transfers) pushOne(ctx context.Context, rec record, auth *image.Auth, out image.Progress) error {
	name, err := image.ParseName(rec.Name)
	if err != nil {
		return err
	}

	pusher, err := t.registries.resolver(name, auth).Pusher(ctx, rec.Name)
	if err != nil {
		return pushError(name, err)
	}

	p := &push{cs: t.store.client.ContentStore(), to: pusher, out: out, concurrency: cmp.Or(t.registries.settings().Uploads, image.Uploads)}
	target := bare(rec.Target)
	if err := p.image(ctx, target); err != nil {
		return pushError(name, err)
	}

	out.Status(fmt.Sprintf("%s: digest: %s size: %d", tagOf(name), target.Digest, target.Size), "", 0, 0)
	// Record the digest by which the registry now knows the image. It is shown in RepoDigests.
	known := reference.TrimNamed(name).String() + "@" + target.Digest.String()
	_, err = t.store.imageService().Update(ctx,
		images.Image{Name: rec.Name, Target: rec.Target, Labels: map[string]string{labelRepoDigest: known}}, "labels."+labelRepoDigest)
	if err != nil && !errdefs.IsNotFound(err) { // untagged concurrently
		return fmt.Errorf("keep digest of %s: %w", image.Familiar(rec.Name), err)
	}
	return nil
}

// push is the state of one image upload.
type push struct {
	cs  content.Provider
	to  remotes.Pusher
	out image.Progress

	concurrency int // maximum number of layers in flight
}

// image uploads the layers concurrently, then the configuration, then the manifest. A registry accepts a manifest only
// once it has all referenced blobs.
func (p *push) image(ctx context.Context, target ocispec.Descriptor) error {
	var m ocispec.Manifest
	if err := readJSON(ctx, p.cs, target, &m); err != nil {
		return fmt.Errorf("read manifest: %w", err)
	}

	for _, l := range m.Layers {
		p.out.Status("Preparing", image.ShortID(l.Digest.String()), 0, 0)
	}

	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(p.concurrency)
	for _, l := range m.Layers {
		g.Go(func() error { return p.layer(gctx, l) })
	}

	if err := g.Wait(); err != nil {
		return err
	}

	for _, d := range []ocispec.Descriptor{m.Config, target} {
		if err := p.blob(ctx, d, func(int64) {}); err != nil && !errdefs.IsAlreadyExists(err) {
			return err
		}
	}
	return nil
}

func (p *push) layer(ctx context.Context, l ocispec.Descriptor) error {
	short := image.ShortID(l.Digest.String())
	err := p.blob(ctx, l, func(n int64) { p.out.Status("Pushing", short, n, l.Size) })
	switch {
	case errdefs.IsAlreadyExists(err):
		p.out.Status("Layer already exists", short, 0, 0)
	case err != nil:
		return err
	default:
		p.out.Status("Pushed", short, 0, 0)
	}
	return nil
}

// blob uploads one blob. It returns errdefs.ErrAlreadyExists if the registry has it.
func (p *push) blob(ctx context.Context, d ocispec.Descriptor, report func(int64)) error {
	ra, err := p.cs.ReaderAt(ctx, d)
	if err != nil {
		return fmt.Errorf("read %s: %w", d.Digest, err)
	}
	defer ra.Close()

	w, err := p.to.Push(ctx, d)
	if err != nil {
		return err
	}
	defer w.Close()

	// The reader must seek, because a failed upload restarts from the beginning.
	whole := struct {
		*io.SectionReader
		io.Closer
	}{io.NewSectionReader(ra, 0, d.Size), ra}
	return content.Copy(ctx, w, &counter{ReadCloser: whole, report: report}, d.Size, d.Digest)
}
