package worker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	"github.com/containerd/platforms"
	"github.com/moby/buildkit/cache/metadata"
	"github.com/moby/buildkit/client"
	ctrdsnapshot "github.com/moby/buildkit/snapshot/containerd"
	"github.com/moby/buildkit/solver/pb"
	"github.com/moby/buildkit/source"
	srctypes "github.com/moby/buildkit/source/types"
	"github.com/moby/buildkit/util/leaseutil"
	"github.com/moby/buildkit/version"
	"github.com/moby/buildkit/worker/base"
	"github.com/moby/buildkit/worker/label"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/frontend"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
)

// hostWorker is BuildKit's worker, with the host's images as its source and destination.
type hostWorker struct {
	*base.Worker
	cfg    Config
	daemon daemon        // calls back into the minictl daemon, the parent of this process
	images content.Store // the blobs of the host's images
	pulls  pulls         // lets build stages that need the same image share one pull
}

func newWorker(ctx context.Context, cfg Config) (*hostWorker, error) {
	c, err := containerd.New(cfg.Containerd, containerd.WithDefaultNamespace(Namespace))
	if err != nil {
		return nil, fmt.Errorf("connect to containerd: %w", err)
	}

	w := &hostWorker{cfg: cfg, daemon: daemon(cfg.HostSocket()), images: ctrdsnapshot.NewContentStore(c.ContentStore(), cfg.Images)}
	opt, err := w.options(ctx, c)
	if err != nil {
		return nil, err
	}
	if w.Worker, err = base.NewWorker(ctx, opt); err != nil {
		return nil, err
	}
	w.CacheMgr = &waitingCache{Manager: w.CacheMgr}

	folders, err := newFolderSource(w.CacheMgr)
	if err != nil {
		return nil, err
	}
	w.SourceManager.Register(folders)

	// imageSource makes FROM prefer the host's images to a registry.
	w.SourceManager.Register(imageSource{w.ImageSource, w})
	if w.GitSource == nil {
		w.SourceManager.Register(noGit{})
	}
	return w, nil
}

// options opens the build cache, and returns the configuration of BuildKit's base worker.
func (w *hostWorker) options(ctx context.Context, c *containerd.Client) (opt base.WorkerOpt, err error) {
	cfg := w.cfg
	hostname, _ := os.Hostname() // only shown
	leases := leaseutil.WithNamespace(c.LeasesService(), Namespace)

	opt = base.WorkerOpt{
		Root: cfg.Databases(),
		// Omit label.Snapshotter: with that label buildx sends indexes, but an image here is one manifest.
		Labels:          map[string]string{label.Executor: "oci", label.Hostname: hostname},
		Platforms:       []ocispec.Platform{platforms.Normalize(platforms.DefaultSpec())},
		BuildkitVersion: client.BuildkitVersion{Package: version.Package, Version: version.Version},
		Snapshotter:     ctrdsnapshot.NewSnapshotter(cfg.Snapshotter, c.SnapshotService(cfg.Snapshotter), Namespace, nil),
		ContentStore:    ctrdsnapshot.NewContentStore(leasingStore{Store: c.ContentStore(), leases: c.LeasesService()}, Namespace),
		Applier:         c.DiffService(),
		Differ:          c.DiffService(),
		RegistryHosts:   w.registryHosts,
		LeaseManager:    leases,
		GarbageCollect:  collector(leases),
		MountPoolRoot:   cfg.scratch("cachemounts"),
	}

	// lost reports that the host went down before a build's files were synced. openCache then discards the cache.
	if opt.ID, err = openCache(ctx, opt.Root, leases, newUnsynced(cfg).lost()); err != nil {
		return opt, fmt.Errorf("open the build cache: %w", err)
	}
	if opt.MetadataStore, err = metadata.NewStore(filepath.Join(opt.Root, "metadata_v2.db")); err != nil {
		return opt, err
	}
	if opt.GCPolicy, err = cachePolicy(opt.Root); err != nil {
		return opt, err
	}

	opt.Executor, err = newExecutor(cfg, w.daemon)
	return opt, err
}

// Labels adds the address that host-gateway stands for in --add-host, which clients look up here.
func (w *hostWorker) Labels() map[string]string {
	labels := maps.Clone(w.Worker.Labels())
	if res, err := w.daemon.call(context.Background(), request{Method: callSettings}, nil); err == nil && res.Settings.HostGateway.IsValid() {
		labels[frontend.LabelHostGateway] = res.Settings.HostGateway.String()
	}
	return labels
}

// registryHosts gives BuildKit the daemon's mirrors and certificates, for what it fetches itself: caches, and images of other
// platforms. Proxies are in the environment.
func (w *hostWorker) registryHosts(host string) ([]docker.RegistryHost, error) {
	res, err := w.daemon.call(context.Background(), request{Method: callSettings}, nil)
	if err != nil {
		return nil, err
	}
	return imagestore.RegistryHosts(res.Settings.Registries, host)
}

// noGit replaces BuildKit's Git source if git is not installed, to give a helpful error.
type noGit struct{ source.Source }

// Schemes implements source.Source.
func (noGit) Schemes() []string { return []string{srctypes.GitScheme} }

// Identifier implements source.Source.
func (noGit) Identifier(string, string, map[string]string, *pb.Platform) (source.Identifier, error) {
	return nil, errors.New("building from a Git repository needs git on the daemon's host: install it and restart the daemon, " +
		"or clone the repository and build the folder")
}
