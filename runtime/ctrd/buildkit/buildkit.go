// Package buildkit builds images on an external BuildKit daemon and loads the result into the local image store.
package buildkit

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/errdefs"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/exporter/containerimage/exptypes"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/upload/uploadprovider"
	"github.com/moby/buildkit/util/progress/progressui"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/minictl/minictl/runtime/image"
)

// defaultAddr is the socket that BuildKit's own packages and units listen on.
const defaultAddr = "unix:///run/buildkit/buildkitd.sock"

// dialTimeout bounds the wait for BuildKit's first response.
const dialTimeout = 10 * time.Second

// Images is the local image store, which supplies base images and receives the result.
type Images interface {
	Images(ctx context.Context) ([]image.Image, error)
	Load(ctx context.Context, in io.Reader, platform string, p image.Progress) ([]string, error)
	// Blobs returns the images' content store.
	Blobs() content.Store
}

// Builder builds images. It dials for each build, so BuildKit may be started and stopped at any time.
type Builder struct {
	cfg    image.BuildKit
	images Images
}

// New returns a Builder. An empty address selects BuildKit's default socket.
func New(cfg image.BuildKit, images Images) *Builder { return &Builder{cfg: cfg, images: images} }

// Build builds an image from a tar context and loads it under its tags. It returns errdefs.ErrNotImplemented if no
// BuildKit is installed, and errdefs.ErrUnavailable if BuildKit does not respond.
func (b *Builder) Build(ctx context.Context, o image.Build, tar io.Reader, p image.Progress) (id string, err error) {
	c, err := b.dial(ctx)
	if err != nil {
		return "", err
	}
	defer c.Close()

	attrs := attrs(o)
	opt := client.SolveOpt{Frontend: "dockerfile.v0", FrontendAttrs: attrs, Session: []session.Attachable{credentials{by: o.Auth}}}
	if o.Remote == "" {
		up := uploadprovider.New()
		attrs["context"] = up.Add(io.NopCloser(tar))
		opt.Session = append(opt.Session, up)
	}
	if o.Network == "host" {
		opt.AllowedEntitlements = []string{"network.host"}
	}

	if !o.Pull {
		here, err := b.images.Images(ctx)
		if err != nil {
			return "", err
		}
		for k, v := range localImages(here) {
			attrs[k] = v
		}
		opt.OCIStores = map[string]content.Store{store: b.images.Blobs()}
	}
	return b.solve(ctx, c, opt, strings.Join(o.Tags, ","), p)
}

// dial connects to BuildKit and checks that it responds.
func (b *Builder) dial(ctx context.Context) (*client.Client, error) {
	addr := b.cfg.Addr
	if addr == "" {
		addr = defaultAddr
		if u, err := url.Parse(addr); err != nil || !exists(u.Path) {
			return nil, notInstalled(addr)
		}
	}

	var opts []client.ClientOpt
	if b.cfg.CA != "" {
		opts = append(opts, client.WithServerConfig(b.cfg.ServerName, b.cfg.CA))
	}
	if b.cfg.Cert != "" {
		opts = append(opts, client.WithCredentials(b.cfg.Cert, b.cfg.Key))
	}

	c, err := client.New(ctx, addr, opts...)
	if err != nil {
		return nil, fmt.Errorf("build: BuildKit at %s: %w: %w", addr, err, errdefs.ErrUnavailable)
	}

	ask, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()

	if _, err := c.ListWorkers(ask); err != nil {
		err = fmt.Errorf("build: BuildKit at %s does not answer: %s: start buildkitd, or name another with minictl daemon --buildkit: %w",
			addr, reason(err), errdefs.ErrUnavailable)
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// notInstalled returns the error for a host without a BuildKit at addr.
func notInstalled(addr string) error {
	return errdefs.ErrNotImplemented.WithMessage("building needs a BuildKit daemon, and none serves " + addr +
		": start buildkitd on this host (or name one with \"minictl daemon --buildkit ADDR\"); or build elsewhere: " +
		"\"docker buildx build -o type=docker . | minictl load\"")
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

// solve runs the build, relays its progress and loads the exported image.
func (b *Builder) solve(ctx context.Context, c *client.Client, opt client.SolveOpt, names string, p image.Progress) (string, error) {
	pr, pw := io.Pipe()
	opt.Exports = []client.ExportEntry{{
		Type: client.ExporterDocker, Attrs: map[string]string{"name": names},
		Output: func(map[string]string) (io.WriteCloser, error) { return pw, nil },
	}}

	display, err := progressui.NewDisplay(streamWriter{p}, progressui.PlainMode)
	if err != nil {
		return "", fmt.Errorf("build: %w", err)
	}

	var g errgroup.Group
	var loadErr error
	g.Go(func() error {
		_, loadErr = b.images.Load(ctx, pr, "", silent{})
		pr.CloseWithError(loadErr)
		return nil
	})

	lines := make(chan *client.SolveStatus)
	g.Go(func() error {
		// Drain the channel even if ctx is cancelled: Solve sends until it returns.
		_, _ = display.UpdateFrom(context.WithoutCancel(ctx), lines)
		return nil
	})

	res, err := c.Solve(ctx, nil, opt, lines)
	if err != nil {
		pw.CloseWithError(err)
	} else {
		pw.Close()
	}

	_ = g.Wait()
	switch {
	case err != nil && loadErr != nil && !errors.Is(loadErr, err) && strings.Contains(err.Error(), loadErr.Error()):
		return "", fmt.Errorf("build: %w", loadErr)
	case err != nil:
		return "", buildError(err)
	case loadErr != nil:
		return "", fmt.Errorf("build: %w", loadErr)
	}
	return res.ExporterResponse[exptypes.ExporterImageConfigDigestKey], nil
}

// buildError returns BuildKit's message without a prefix, since the cause is usually a mistake in the Dockerfile.
func buildError(err error) error {
	if status.Code(err) == codes.Unavailable {
		return errdefs.ErrUnavailable.WithMessage("build: BuildKit went away: " + reason(err))
	}
	return errors.New(reason(err))
}

// reason returns an error's message without gRPC's prefixes.
func reason(err error) string {
	text := err.Error()
	if s, ok := status.FromError(err); ok && s.Message() != "" {
		text = s.Message()
	}
	return strings.TrimPrefix(text, "failed to solve: ")
}

// streamWriter forwards the display's output as progress.
type streamWriter struct{ p image.Progress }

// Write implements io.Writer.
func (w streamWriter) Write(b []byte) (int, error) {
	w.p.Stream(string(b))
	return len(b), nil
}

// silent discards the progress of loading the result, which the build reports itself.
type silent struct{}

// Status implements image.Progress.
func (silent) Status(string, string, int64, int64) {}

// Stream implements image.Progress.
func (silent) Stream(string) {}
