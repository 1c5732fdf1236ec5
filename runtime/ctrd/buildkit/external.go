package buildkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	"github.com/moby/buildkit/client"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/contexts"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/image"
)

// dialTimeout bounds the wait for an external BuildKit's first response.
const dialTimeout = 10 * time.Second

// store is the name of the local image store among a build's OCI sources.
const store = "minictl"

// Images is the local image store, which supplies base images and receives the result.
type Images interface {
	Images(ctx context.Context) ([]image.Image, error)
	Load(ctx context.Context, in io.Reader, platform string, p image.Progress) ([]string, error)
	// Blobs returns the images' content store.
	Blobs() content.Store
}

// External builds on a buildkitd that the operator runs. It dials for each build, so that may be started and stopped at any
// time.
type External struct {
	cfg    image.BuildKit
	images Images
	built  func(ctx context.Context, id string, names []string)
}

// NewExternal returns a builder that calls built for each image that it has loaded.
func NewExternal(cfg image.BuildKit, images Images, built func(ctx context.Context, id string, names []string)) *External {
	return &External{cfg: cfg, images: images, built: built}
}

// Build builds an image from a tar context and loads it under its tags. It returns errdefs.ErrUnavailable if BuildKit does not
// respond.
func (b *External) Build(ctx context.Context, o image.Build, tar io.Reader, p image.Progress) (id string, err error) {
	c, err := b.dial(ctx)
	if err != nil {
		return "", err
	}
	defer c.Close()

	here, err := b.offered(ctx, o)
	if err != nil {
		return "", err
	}

	opt := solveOptions(o, tar)
	if len(here) > 0 {
		opt.OCIStores = map[string]content.Store{store: b.images.Blobs()}
	}

	pr, pw := io.Pipe()
	opt.Exports = []client.ExportEntry{{
		Type: client.ExporterDocker, Attrs: map[string]string{"name": strings.Join(o.Tags, ",")},
		Output: func(map[string]string) (io.WriteCloser, error) { return pw, nil },
	}}

	loaded := make(chan error, 1)
	go func() {
		_, err := b.images.Load(ctx, pr, "", image.Quiet{})
		pr.CloseWithError(err)
		loaded <- err
	}()

	// Prepare unpacks the build context. withImages then runs the Dockerfile with the local images available to FROM.
	id, err = solve(ctx, c, opt, contexts.Prepare(withImages(here)), o, p)
	pw.CloseWithError(err)

	// The pipe passes each side's error to the other side. Report the error of the side that failed first.
	switch loadErr := <-loaded; {
	case loadErr != nil && (err == nil || !errors.Is(loadErr, err) && strings.Contains(err.Error(), loadErr.Error())):
		return "", fmt.Errorf("build: %w", loadErr)
	case err != nil:
		return "", frontend.Error(err)
	}

	b.built(ctx, id, o.Tags)
	return id, nil
}

// offered returns the local images that a build may use as base images. If two have the same name, the later wins.
// o.Bases pins tags to particular local images, which are offered even with --pull.
func (b *External) offered(ctx context.Context, o image.Build) ([]image.Image, error) {
	if o.Pull && len(o.Bases) == 0 {
		return nil, nil
	}

	here, err := b.images.Images(ctx)
	if o.Pull {
		return renamed(here, o.Bases), err
	}
	return slices.Concat(here, renamed(here, o.Bases)), err
}

// dial connects to BuildKit and checks that it responds.
func (b *External) dial(ctx context.Context) (*client.Client, error) {
	var opts []client.ClientOpt
	if b.cfg.CA != "" {
		opts = append(opts, client.WithServerConfig(b.cfg.ServerName, b.cfg.CA))
	}
	if b.cfg.Cert != "" {
		opts = append(opts, client.WithCredentials(b.cfg.Cert, b.cfg.Key))
	}

	c, err := client.New(ctx, b.cfg.Addr, opts...)
	if err != nil {
		return nil, fmt.Errorf("build: BuildKit at %s: %w: %w", b.cfg.Addr, err, errdefs.ErrUnavailable)
	}

	ask, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	if _, err := c.ListWorkers(ask); err != nil {
		err = fmt.Errorf("build: BuildKit at %s does not answer: %s: start buildkitd, or run the daemon without --buildkit: %w",
			b.cfg.Addr, frontend.Reason(err), errdefs.ErrUnavailable)
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// renamed returns the images that the NAME:TAG@DIGEST references select, each with NAME:TAG as its only name.
func renamed(here []image.Image, refs []string) (out []image.Image) {
	for _, ref := range refs {
		d := image.DigestOf(ref)
		for _, i := range here {
			if i.Target.Digest == d || slices.Contains(i.RepoDigests, image.Repository(ref)+"@"+d.String()) {
				i.RepoTags, i.RepoDigests = []string{image.TagOf(ref)}, nil
				out = append(out, i)
			}
		}
	}
	return out
}

// localImages maps every local image name to a named context, because FROM and COPY --from prefer local images to a
// registry in docker build. The frontend reads only those that the Dockerfile uses.
func localImages(here []image.Image) map[string]string {
	out := map[string]string{}
	for _, i := range here {
		platform := platforms.FormatAll(platforms.Normalize(i.Config.Platform))
		for _, name := range append(append([]string{}, i.RepoTags...), i.RepoDigests...) {
			out["context:"+strings.TrimSuffix(name, ":latest")+"::"+platform] = "oci-layout://" + store + "@" + i.Target.Digest.String()
		}
	}
	return out
}
