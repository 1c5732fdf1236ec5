package daemon

import (
	"context"
	"io"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/buildkit"
	"github.com/minictl/minictl/runtime/ctrd/buildkit/worker"
	"github.com/minictl/minictl/runtime/image"
)

// newBuilder returns the BuildKit that --buildkit names, or else the one that is linked in.
func (d *daemon) newBuilder(rt *ctrd.Runtime) images.Builder {
	if d.cfg.BuildKit.Addr != "" {
		built := func(ctx context.Context, id string, names []string) { d.images.Built(ctx, id, names) }
		return buildkit.NewExternal(d.cfg.BuildKit, rt.ImageStore(), built)
	}

	d.builder = buildkit.NewBuiltin(buildkit.Config{
		Log:  d.log.With("component", "builder"),
		Host: builderHost{d, rt},
		Runtime: func() (string, error) {
			return ctrd.FindOCI(d.host.Engine.Runtimes.DefaultRuntime(rt.OCIRuntimes(context.Background())).Name)
		},
		Worker: worker.Config{
			Root:        filepath.Join(d.cfg.DataRoot, "builder"),
			State:       filepath.Join(d.cfg.ExecRoot, "builder"),
			Containerd:  rt.Address(),
			Images:      ctrd.Namespace,
			Snapshotter: rt.Snapshotter(),
			AppArmor:    d.appArmor,
		},
	})
	d.onClose(d.builder.Close)
	return d.builder
}

// builderHost implements worker.Host.
type builderHost struct {
	d  *daemon
	rt *ctrd.Runtime
}

// BaseImage returns the manifest of one of this host's images.
func (h builderHost) BaseImage(ctx context.Context, ref string) (ocispec.Descriptor, error) {
	return h.d.images.BaseImage(ctx, ref)
}

// PullBase fetches an image from its registry or from a member.
func (h builderHost) PullBase(ctx context.Context, ref string, auth *image.Auth, p image.Progress) (unchecked string, err error) {
	return h.d.images.PullBase(ctx, ref, auth, p)
}

// IsCachedBase reports whether this host has a tag only as a copy of the registry's.
func (h builderHost) IsCachedBase(ctx context.Context, ref string) bool {
	return h.d.images.IsCachedBase(ctx, ref)
}

// RefreshBase fetches a tag again if it has moved in its registry.
func (h builderHost) RefreshBase(ctx context.Context, ref string, auth *image.Auth, p image.Progress) error {
	return h.d.images.RefreshBase(ctx, ref, auth, p)
}

// UnpackBuilt unpacks a layer while the builder writes it.
func (h builderHost) UnpackBuilt(ctx context.Context, below []digest.Digest, archive io.Reader) (release func(), err error) {
	return h.rt.ImageStore().UnpackNew(ctx, below, archive)
}

// KeepBuilt stores and names a build's result.
func (h builderHost) KeepBuilt(ctx context.Context, namespace string, manifest ocispec.Descriptor, names []string) error {
	id, err := h.rt.ImageStore().Adopt(ctx, namespace, manifest, names)
	if err == nil {
		h.d.images.Built(ctx, id, names)
	}
	return err
}

// BuildSandbox creates the network namespace of a RUN step.
func (h builderHost) BuildSandbox(ctx context.Context) (sb worker.Sandbox, remove func(), err error) {
	var u undo.Steps
	if sb.Path, sb.ResolvConf, err = h.d.host.Endpoints.ForBuild(ctx, &u); err == nil {
		sb.Path, err = filepath.EvalSymlinks(sb.Path)
	}
	if err != nil {
		u.Run(ctx)
		return sb, nil, err
	}
	return sb, func() { u.Run(ctx) }, nil
}

// BuildSettings returns the settings in force.
func (h builderHost) BuildSettings() worker.Settings {
	s := worker.Settings{Registries: h.d.live.Load().Registries}
	if hosts, err := h.d.host.Names.BuildHosts([]string{":host-gateway"}); err == nil {
		s.HostGateway, _ = netip.ParseAddr(strings.TrimPrefix(hosts[0], ":"))
	}
	return s
}
