package worker

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/pkg/labels"
	"github.com/containerd/platforms"
	"github.com/moby/buildkit/cache"
	"github.com/moby/buildkit/client"
	"github.com/moby/buildkit/client/llb/sourceresolver"
	"github.com/moby/buildkit/identity"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/session/auth"
	"github.com/moby/buildkit/solver"
	"github.com/moby/buildkit/solver/pb"
	"github.com/moby/buildkit/source"
	"github.com/moby/buildkit/source/containerimage"
	"github.com/moby/buildkit/util/flightcontrol"
	"github.com/moby/buildkit/util/leaseutil"
	"github.com/moby/buildkit/util/progress"
	"github.com/moby/buildkit/util/resolver"
	"github.com/opencontainers/go-digest"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/image"
)

// FROM uses the host's images, and the daemon pulls missing ones. So a base image comes from wherever a container's
// would, other hosts of the cluster included, and the next build works without a registry. Only for another platform does
// BuildKit pull by itself, into its cache: the daemon would move the tag to an image that cannot run here.

// pulls lets the stages that need one image share its pull.
type pulls = flightcontrol.Group[struct{}]

// baseImage is one of the host's images.
type baseImage struct {
	digest digest.Digest // of the manifest
	config []byte
	layers []ocispec.Descriptor // annotated with their uncompressed digests
}

// ResolveSourceMetadata implements worker.Worker. Frontends call it for an image's digest and configuration.
func (w *hostWorker) ResolveSourceMetadata(
	ctx context.Context, op *pb.SourceOp, opt sourceresolver.Opt, sm *session.Manager, job solver.JobContext,
) (*sourceresolver.MetaResponse, error) {
	parsed, err := w.ParseSource(op, nil)
	if err != nil {
		return nil, err
	}

	id, isImage := parsed.(*containerimage.ImageIdentifier)
	if !isImage {
		return w.Worker.ResolveSourceMetadata(ctx, op, opt, sm, job)
	}

	if o := opt.ImageOpt; o != nil { // nil for the image of a "# syntax=" line
		id.Platform = o.Platform
		if id.ResolveMode, err = resolver.ParseImageResolveMode(o.ResolveMode); err != nil {
			return nil, err
		}
	}

	img, err := w.findBase(ctx, id, sm, job)
	if err != nil {
		return nil, err
	}
	if img == nil {
		return w.Worker.ResolveSourceMetadata(ctx, op, opt, sm, job)
	}
	return &sourceresolver.MetaResponse{Op: op, Image: &sourceresolver.ResolveImageResponse{Digest: img.digest, Config: img.config}}, nil
}

// findBase returns the host's image for id, or nil if BuildKit has to pull it.
func (w *hostWorker) findBase(
	ctx context.Context, id *containerimage.ImageIdentifier, sm *session.Manager, job solver.JobContext,
) (*baseImage, error) {
	want := platforms.DefaultSpec()
	if id.Platform != nil {
		want = *id.Platform
	}
	native := platforms.OnlyStrict(platforms.DefaultSpec()).Match(want)
	// With --pull a tag is pulled again. An image that is named by digest cannot have changed.
	renew := id.ResolveMode == resolver.ResolveModeForcePull && id.Reference.Digest() == ""
	find := request{Method: callImage, Ref: id.Reference.String()}

	found, err := w.daemon.call(ctx, find, nil)
	if err != nil {
		return nil, err
	}

	switch {
	case renew || found.Manifest.Digest == "": // an empty digest means that the host lacks the image
		if !native {
			return nil, nil
		}
		if err := w.pull(ctx, callPull, id, sm, job); err != nil {
			return nil, err
		}
	case found.IsCached && native:
		if err := w.pull(ctx, callRefresh, id, sm, job); err != nil {
			warnOfStoredBase(ctx, find.Ref, err.Error())
		}
	default:
		return w.readBase(ctx, found.Manifest, want)
	}

	if found, err = w.daemon.call(ctx, find, nil); err != nil || found.Manifest.Digest == "" {
		return nil, err
	}
	return w.readBase(ctx, found.Manifest, want)
}

// warnOfStoredBase adds a warning to the output of the current step. why is the registry's error.
func warnOfStoredBase(ctx context.Context, ref, why string) {
	out, _, _ := progress.NewFromContext(ctx)
	defer out.Close()

	const stderr = 2
	text := fmt.Sprintf("WARNING: the build uses the stored %s, which may be out of date, or older than an earlier build's: %s\n",
		image.Familiar(ref), why)
	_ = out.Write(identity.NewID(), client.VertexLog{Stream: stderr, Data: []byte(text)})
}

// readBase reads the manifest and configuration of one of the host's images. It returns nil for an image of another
// platform.
func (w *hostWorker) readBase(ctx context.Context, target ocispec.Descriptor, want ocispec.Platform) (*baseImage, error) {
	var m ocispec.Manifest
	if _, err := readJSON(ctx, w.images, target, &m); err != nil {
		return nil, err
	}

	var c ocispec.Image
	config, err := readJSON(ctx, w.images, m.Config, &c)
	if err != nil {
		return nil, err
	}
	if c.Architecture != "" && !platforms.Only(want).Match(platforms.Normalize(c.Platform)) {
		return nil, nil
	}

	// The daemon has unpacked the image, so its layers match these digests.
	for i, diff := range c.RootFS.DiffIDs {
		m.Layers[i].Annotations = map[string]string{labels.LabelUncompressed: diff.String()}
	}
	return &baseImage{digest: target.Digest, config: config, layers: m.Layers}, nil
}

func readJSON[T ocispec.Manifest | ocispec.Image](ctx context.Context, from content.Provider, d ocispec.Descriptor, into *T) ([]byte, error) {
	text, err := content.ReadBlob(ctx, from, d)
	if err != nil {
		return nil, fmt.Errorf("read base image: %w", err)
	}
	return text, json.Unmarshal(text, into)
}

// pull has the daemon pull an image with the client's credentials, and shows its progress as the step's. The method is callPull or
// callRefresh.
func (w *hostWorker) pull(ctx context.Context, method string, id *containerimage.ImageIdentifier, sm *session.Manager, job solver.JobContext) error {
	req := request{Method: method, Ref: id.Reference.String()}
	if job != nil {
		var err error
		if req.Auth, err = credentials(ctx, sm, job.Session(), id.Reference.Hostname()); err != nil {
			return err
		}
	}

	_, err := w.pulls.Do(ctx, method+" "+req.Ref, func(ctx context.Context) (struct{}, error) {
		out, _, ctx := progress.NewFromContext(ctx)
		defer out.Close()

		// The daemon sends docker's status lines. A layer starts with its first line that has a size.
		layers := map[string]progress.Status{}
		res, err := w.daemon.call(ctx, req, func(l layerStatus) {
			now := time.Now()
			s, begun := layers[l.ID]
			switch {
			case l.Total > 0 && !begun:
				s.Started = &now
				fallthrough
			case l.Total > 0:
				s.Current, s.Total = int(l.Current), int(l.Total)
			case begun && l.Status == "Pull complete":
				s.Completed = &now
			default:
				return
			}
			layers[l.ID] = s
			_ = out.Write("pulling "+l.ID, s)
		})
		if res.Unchecked != "" {
			warnOfStoredBase(ctx, req.Ref, res.Unchecked)
		}
		return struct{}{}, err
	})
	return err
}

// credentials asks the build's client for a registry's credentials. It returns nil if there are none.
func credentials(ctx context.Context, sm *session.Manager, g session.Group, registry string) (*image.Auth, error) {
	if registry == "docker.io" {
		registry = "registry-1.docker.io" // the name that clients know
	}

	// Check that the client still has a session: BuildKit ends one that answers no health checks, such as dockerode's.
	// Without a session, go on without credentials, since a public image needs none.
	if sm.Any(ctx, g, func(context.Context, string, session.Caller) error { return nil }) != nil {
		return nil, ctx.Err()
	}

	_, user, secret, err := auth.CredentialsFunc(ctx, sm, g)(registry)
	switch {
	case err != nil:
		return nil, fmt.Errorf("get credentials for %s: %w", registry, err)
	case secret == "":
		return nil, nil
	case user == "":
		return &image.Auth{IdentityToken: secret}, nil
	}
	return &image.Auth{Username: user, Password: secret}, nil
}

// imageSource puts the host's images before BuildKit's source, which knows only registries.
type imageSource struct {
	source.Source
	w *hostWorker
}

// Resolve implements source.Source.
func (s imageSource) Resolve(ctx context.Context, id source.Identifier, sm *session.Manager, v solver.Vertex) (source.SourceInstance, error) {
	remote, err := s.Source.Resolve(ctx, id, sm, v)
	if err != nil {
		return nil, err
	}

	named := id.(*containerimage.ImageIdentifier) // Resolve has rejected any other type
	if named.LayerLimit != nil || named.Checksum != "" {
		return remote, nil // no Dockerfile asks for these
	}
	return &from{w: s.w, id: named, sessions: sm, remote: remote}, nil
}

// from is the step that provides an image's files.
type from struct {
	w        *hostWorker
	id       *containerimage.ImageIdentifier
	sessions *session.Manager
	remote   source.SourceInstance
	local    *baseImage // set by CacheKey; nil if remote does the work
}

// CacheKey implements source.SourceInstance.
func (f *from) CacheKey(ctx context.Context, job solver.JobContext, index int) (key, pin string, _ solver.CacheOpts, done bool, err error) {
	if f.local, err = f.w.findBase(ctx, f.id, f.sessions, job); err != nil {
		return "", "", nil, false, err
	}
	if f.local == nil {
		return f.remote.CacheKey(ctx, job, index)
	}

	// The key is the configuration's digest, which covers the layers' contents. Hosts may have the same image under
	// different manifests.
	return digest.FromBytes(f.local.config).String(), f.local.digest.String(), nil, true, nil
}

// Snapshot implements source.SourceInstance. It makes each layer's blob visible in the build cache's containerd
// namespace, stacks the layers as cache records, and returns the top one.
func (f *from) Snapshot(ctx context.Context, job solver.JobContext) (top cache.ImmutableRef, err error) {
	if f.local == nil {
		return f.remote.Snapshot(ctx, job)
	}

	ctx, done, err := leaseutil.WithLease(ctx, f.w.LeaseManager(), leaseutil.MakeTemporary)
	if err != nil {
		return nil, err
	}
	defer done(context.WithoutCancel(ctx))

	for _, layer := range f.local.layers {
		below := top
		if err = imagestore.Share(ctx, f.w.ContentStore(), f.w.images, layer); err == nil {
			top, err = f.w.CacheMgr.GetByBlob(ctx, layer, below, cache.WithDescription("layer of "+f.id.Reference.String()))
		}
		if below != nil {
			_ = below.Release(context.WithoutCancel(ctx)) // the layer above holds it
		}
		if err != nil {
			return nil, err
		}
	}
	return top, nil
}
