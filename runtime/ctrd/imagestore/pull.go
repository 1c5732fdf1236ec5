package imagestore

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/distribution/reference"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/runtime/image"
)

// Pull fetches an image from its registry and unpacks it, reporting progress as docker does. An empty platform means
// this host's, and auth may be nil. An interrupted pull resumes where it stopped.
func (t *Transfers) Pull(ctx context.Context, ref, platform string, auth *image.Auth, p image.Progress) error {
	err := t.pull(ctx, ref, platform, p, func(ctx context.Context, pl *pull) error { return pl.run(ctx, auth) })
	if err == nil {
		return nil
	}

	// Repair the local image even though the pull failed. A repair needs only the stored blobs, and an image that was
	// built in the cluster has no registry.
	if img, missing := t.store.Image(ctx, ref); missing == nil {
		if failed := t.store.Unpack(ctx, img.Target, p); failed != nil {
			t.store.log.Warn("cannot check an image's layers", "image", ref, "err", failed)
		}
	}
	return err
}

// pull is pullOnce, with a second attempt for a service's image that did not fit on the disk. IsManaged tells that the
// pull is for a service, and reclaim reports whether it has freed disk space.
func (t *Transfers) pull(ctx context.Context, ref, platform string, p image.Progress, fetchImage func(context.Context, *pull) error) error {
	err := t.pullOnce(ctx, ref, platform, p, fetchImage)
	if image.IsNoSpace(err) && image.IsManaged(ctx) && t.reclaim != nil && t.reclaim(ctx) {
		return t.pullOnce(ctx, ref, platform, p, fetchImage)
	}
	return err
}

// pullOnce calls fetchImage, and cancels it before the disk is full. A containerd lease protects the downloads from
// garbage collection. After a failure, the lease keeps any fetched layers for the next attempt.
func (t *Transfers) pullOnce(ctx context.Context, ref, platform string, p image.Progress, fetchImage func(context.Context, *pull) error) error {
	name, err := image.ParseName(ref)
	if err != nil {
		return err
	}

	match := platforms.MatchComparer(platforms.Default())
	want := platforms.DefaultSpec()
	if platform != "" {
		if want, err = platforms.Parse(platform); err != nil {
			return fmt.Errorf("pull image: %w: %w", err, errdefs.ErrInvalidArgument)
		}
		match = platforms.Only(want)
	}

	ctx, done, err := t.leasePull(t.store.ctx(ctx), name.String())
	if err != nil {
		return fmt.Errorf("pull image: %w", err)
	}

	pl := &pull{
		store: t.store, registries: t.registries, cs: t.store.client.ContentStore(),
		name: name, out: &lockedProgress{p: p}, match: match, want: want,
	}
	err = t.store.withSpaceGuard(ctx, func(ctx context.Context) error { return fetchImage(ctx, pl) })
	done(err == nil, pl.fetched)
	if err != nil {
		return pullError(name, err)
	}
	return nil
}

// pull is the state of one image download.
type pull struct {
	store      *Store
	registries registries
	cs         content.Store
	name       reference.Named
	out        image.Progress
	match      platforms.MatchComparer
	want       ocispec.Platform
	fetcher    remotes.Fetcher
	local      bool      // the tag comes from another host of the cluster, and no registry knows it
	tagged     time.Time // when that host set the tag; zero in a pull from a registry
	fetched    bool      // whether there may be layers worth keeping
}

// run resolves the name at its registry, and fetches the image from there.
func (p *pull) run(ctx context.Context, auth *image.Auth) error {
	resolver := p.registries.resolver(p.name, auth)
	resolved, root, err := resolver.Resolve(ctx, p.name.String())
	if err != nil {
		return err
	}
	if p.fetcher, err = resolver.Fetcher(ctx, resolved); err != nil {
		return err
	}
	p.out.Status("Pulling from "+reference.Path(p.name), tagOf(p.name), 0, 0)
	return p.fetchImage(ctx, root)
}

// fetchImage fetches, unpacks and names the image that root has for the wanted platform.
func (p *pull) fetchImage(ctx context.Context, root ocispec.Descriptor) error {
	target, err := p.manifest(ctx, root)
	if err != nil {
		return err
	}

	// The pull's lease has the manifest by now, which keeps a present image's blobs and layers even if it is removed.
	before, _ := p.store.Image(ctx, p.name.String()) // zero if the image is new
	id := before.ID
	if before.Target.Digest != target.Digest || !p.store.isWhole(ctx, before) {
		if id, err = p.layers(ctx, target); err != nil {
			return err
		}
	}

	// Another host that asks for the image by the index's digest needs the index too.
	if err := p.store.keepIndex(ctx, root, target); err != nil {
		return err
	}

	labels := map[string]string{}
	if !p.local {
		labels[labelRepoDigest] = reference.TrimNamed(p.name).String() + "@" + root.Digest.String()
	}
	if !p.tagged.IsZero() {
		labels[labelTagged] = p.tagged.Format(time.RFC3339Nano)
	}
	if _, err := p.store.setName(ctx, p.name.String(), target, labels); err != nil {
		return err
	}

	p.out.Status("Digest: "+root.Digest.String(), "", 0, 0)
	news := "Status: Downloaded newer image for "
	if before.ID == id {
		news = "Status: Image is up to date for "
	}

	p.out.Status(news+reference.FamiliarString(p.name), "", 0, 0)
	return nil
}

func tagOf(name reference.Named) string {
	switch n := name.(type) {
	case reference.Digested:
		return n.Digest().String()
	case reference.Tagged:
		return n.Tag()
	}
	return ""
}

// manifest fetches down to the manifest of the wanted platform.
func (p *pull) manifest(ctx context.Context, d ocispec.Descriptor) (ocispec.Descriptor, error) {
	for depth := 0; ; depth++ {
		if err := p.fetch(ctx, d); err != nil {
			return d, err
		}
		if !images.IsIndexType(d.MediaType) {
			return d, p.checkPlatform(ctx, d)
		}
		if depth > 2 { // nested indexes are legal, but must be bounded
			return d, fmt.Errorf("index %s: nested too deep: %w", d.Digest, errdefs.ErrInvalidArgument)
		}

		next, err := bestManifest(ctx, p.cs, d, p.match)
		if errdefs.IsNotFound(err) {
			return d, platformError{fmt.Errorf("%s for %s in the manifest list entries: %w",
				image.NoMatchingManifest, platforms.Format(p.want), errdefs.ErrNotFound)}
		}
		if err != nil {
			return d, err
		}
		d = next
	}
}

// checkPlatform fetches the configuration and rejects an image for another platform. An image that states no
// architecture is accepted.
func (p *pull) checkPlatform(ctx context.Context, d ocispec.Descriptor) error {
	var m ocispec.Manifest
	if err := readJSON(ctx, p.cs, d, &m); err != nil {
		return fmt.Errorf("read manifest: %w", err)
	}

	if err := p.fetch(ctx, m.Config); err != nil {
		return err
	}

	var c ocispec.Image
	if err := readJSON(ctx, p.cs, m.Config, &c); err != nil {
		return fmt.Errorf("read image configuration: %w", err)
	}
	if c.Architecture != "" && !p.match.Match(platforms.Normalize(c.Platform)) {
		return platformError{fmt.Errorf("image with reference %s was found but its platform (%s) does not match the specified platform (%s): %w",
			reference.FamiliarString(p.name), platforms.Format(c.Platform), platforms.Format(p.want), errdefs.ErrNotFound)}
	}
	return nil
}

func (p *pull) fetch(ctx context.Context, d ocispec.Descriptor) error {
	_, err := remotes.FetchHandler(p.cs, p.fetcher)(ctx, d)
	return err
}

// layers downloads a few layers at a time and unpacks each as soon as it and those below it are there.
func (p *pull) layers(ctx context.Context, target ocispec.Descriptor) (string, error) {
	var m ocispec.Manifest
	if err := readJSON(ctx, p.cs, target, &m); err != nil {
		return "", fmt.Errorf("read manifest: %w", err)
	}

	p.fetched = true
	g, gctx := errgroup.WithContext(ctx)
	g.SetLimit(cmp.Or(p.registries.settings().Downloads, image.Downloads) + 1) // one more: the goroutine that starts them
	downloaded := make([]chan struct{}, len(m.Layers))
	had := make([]bool, len(m.Layers)) // each is written before its channel is closed

	for i, l := range m.Layers {
		downloaded[i] = make(chan struct{})
		p.out.Status("Pulling fs layer", image.ShortID(l.Digest.String()), 0, 0)
	}

	g.Go(func() error {
		for i, l := range m.Layers {
			g.Go(func() error {
				defer close(downloaded[i])
				var err error
				had[i], err = p.layer(gctx, l)
				return err
			})
		}
		return nil
	})

	id, err := p.store.assemble(gctx, target, layerHooks{
		out: p.out,
		ready: func(i int) error {
			select {
			case <-downloaded[i]:
			case <-gctx.Done():
				return context.Cause(gctx)
			}
			if !had[i] {
				p.out.Status("Extracting", image.ShortID(m.Layers[i].Digest.String()), m.Layers[i].Size, m.Layers[i].Size)
			}
			return nil
		},
		done: func(i int, l ocispec.Descriptor) {
			if !had[i] {
				p.out.Status("Pull complete", image.ShortID(l.Digest.String()), 0, 0)
			}
		},
	})

	// A download error is the root cause of any unpack error.
	if failed := g.Wait(); failed != nil {
		return "", failed
	}
	return id, err
}

// layer downloads a layer, or adds a stored one to the pull's lease. It reports whether the layer was stored already.
func (p *pull) layer(ctx context.Context, l ocispec.Descriptor) (had bool, err error) {
	short := image.ShortID(l.Digest.String())
	asked := false // FetchHandler calls the fetcher only for a blob that is not stored
	counted := remotes.FetcherFunc(func(ctx context.Context, d ocispec.Descriptor) (io.ReadCloser, error) {
		asked = true
		rc, err := p.fetcher.Fetch(ctx, d)
		if err != nil {
			return nil, err
		}
		return &counter{ReadCloser: rc, report: func(n int64) { p.out.Status("Downloading", short, n, d.Size) }}, nil
	})

	err = retry(ctx, func(text string) { p.out.Status(text, short, 0, 0) }, func() error {
		_, err := remotes.FetchHandler(p.cs, counted)(ctx, l)
		return err
	})

	switch {
	case err != nil:
		return false, err
	case !asked:
		p.out.Status("Already exists", short, 0, 0)
	default:
		p.out.Status("Verifying Checksum", short, 0, 0)
		p.out.Status("Download complete", short, 0, 0)
	}
	return !asked, nil
}

// bestManifest returns the entry of an index that best matches a platform.
func bestManifest(
	ctx context.Context, cs content.Provider, index ocispec.Descriptor, match platforms.MatchComparer,
) (ocispec.Descriptor, error) {
	var idx ocispec.Index
	if err := readJSON(ctx, cs, index, &idx); err != nil {
		return ocispec.Descriptor{}, fmt.Errorf("read index: %w", err)
	}

	found := rank(idx.Manifests, match)
	if len(found) == 0 {
		return ocispec.Descriptor{}, fmt.Errorf("index %s: no manifest for the platform: %w", index.Digest, errdefs.ErrNotFound)
	}
	return bare(found[0]), nil
}

// bare strips a descriptor's annotations. In an archive's index they hold names, which are stored as records instead.
func bare(d ocispec.Descriptor) ocispec.Descriptor {
	return ocispec.Descriptor{MediaType: d.MediaType, Digest: d.Digest, Size: d.Size, Platform: d.Platform}
}
