package worker

import (
	"context"
	"path/filepath"
	"runtime/debug"

	"github.com/containerd/containerd/v2/defaults"
	"github.com/moby/buildkit/cache/remotecache"
	"github.com/moby/buildkit/cache/remotecache/inline"
	"github.com/moby/buildkit/cache/remotecache/local"
	"github.com/moby/buildkit/cache/remotecache/registry"
	"github.com/moby/buildkit/cmd/buildkitd/config"
	"github.com/moby/buildkit/control"
	"github.com/moby/buildkit/frontend"
	dockerfile "github.com/moby/buildkit/frontend/dockerfile/builder"
	"github.com/moby/buildkit/frontend/gateway"
	"github.com/moby/buildkit/frontend/gateway/forwarder"
	"github.com/moby/buildkit/session"
	"github.com/moby/buildkit/solver"
	"github.com/moby/buildkit/solver/bboltcachestorage"
	"github.com/moby/buildkit/util/db/boltutil"
	"github.com/moby/buildkit/util/entitlements"
	"github.com/moby/buildkit/util/grpcerrors"
	"github.com/moby/buildkit/version"
	"github.com/moby/buildkit/worker"
	"go.etcd.io/bbolt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/minictl/minictl/runtime/ctrd/buildkit/contexts"
)

// Contexts may arrive in a stream of the API. gRPC's defaults would make it small reads, and a window that grows only slowly.
const (
	transferBuffer = 256 << 10
	transferWindow = 16 << 20
)

// newBufferPool returns a pool for gRPC's messages. The default one has no size between 32 KiB and 1 MiB, and clears a whole buffer
// for each message. buildx sends a context in messages of just over 32 KiB.
func newBufferPool() mem.BufferPool {
	var sizes []int
	for size := 256; size <= defaults.DefaultMaxRecvMsgSize; size *= 2 {
		sizes = append(sizes, size)
	}
	return mem.NewTieredBufferPool(sizes...)
}

// newServer assembles BuildKit's API as buildkitd does.
func newServer(ctx context.Context, cfg Config, sessions *session.Manager) (*grpc.Server, error) {
	setVersion()

	w, err := newWorker(ctx, cfg)
	if err != nil {
		return nil, err
	}

	controller, err := newController(ctx, w, sessions)
	if err != nil {
		return nil, err
	}

	// Three interceptors of ours wrap each build. The one of newUnsynced records that the cache has unsynced writes, so
	// that the cache is discarded after a power cut. guardDiskSpace cancels the build before the disk is full. The one
	// of deploys prunes the cache that old deploys of the same image have left.
	server := grpc.NewServer(
		grpc.ChainUnaryInterceptor(grpcerrors.UnaryServerInterceptor, newUnsynced(cfg).intercept, w.guardDiskSpace, (&deploys{w: w}).intercept),
		grpc.StreamInterceptor(grpcerrors.StreamServerInterceptor),
		grpc.ReadBufferSize(transferBuffer),
		grpc.StaticStreamWindowSize(transferWindow),
		grpc.StaticConnWindowSize(transferWindow),
		grpc.MaxRecvMsgSize(defaults.DefaultMaxRecvMsgSize),
		grpc.MaxSendMsgSize(defaults.DefaultMaxSendMsgSize),
	)
	controller.Register(server)
	return server, nil
}

// setVersion tells BuildKit its version, which it expects from the linker.
func setVersion() {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return
	}
	for _, m := range info.Deps {
		if m.Path == version.Package {
			version.Version = m.Version
		}
	}
}

// newController returns BuildKit's control service, with w as its only worker.
func newController(ctx context.Context, w *hostWorker, sessions *session.Manager) (*control.Controller, error) {
	workers := &worker.Controller{}
	if err := workers.Add(w); err != nil {
		return nil, err
	}

	// This frontend runs the image that a Dockerfile's "# syntax=" line names.
	external, err := gateway.NewGatewayFrontend(workers.Infos(), nil)
	if err != nil {
		return nil, err
	}

	keys, err := bboltcachestorage.NewStore(filepath.Join(w.Root, "cache.db"))
	if err != nil {
		return nil, err
	}

	// No history is recorded: it costs every build several writes to disk, and holds blobs that no prune frees. The
	// controller still needs a database, so it gets one in a tmpfs.
	history, err := boltutil.Open(w.cfg.scratch("history.db"), 0o600, &bbolt.Options{})
	if err != nil {
		return nil, err
	}

	return control.NewController(control.Opt{
		SessionManager:   sessions,
		WorkerController: workers,
		Frontends: map[string]frontend.Frontend{
			// Prepare makes a context from an archive or a Git repository behave like a folder.
			"dockerfile.v0": forwarder.NewGatewayForwarder(workers.Infos(), contexts.Prepare(dockerfile.Build)),
			"gateway.v0":    external,
		},
		ResolveCacheExporterFuncs: map[string]remotecache.ResolveCacheExporterFunc{
			"inline":   inline.ResolveCacheExporterFunc(),
			"local":    local.ResolveCacheExporterFunc(sessions),
			"registry": registry.ResolveCacheExporterFunc(sessions, w.RegistryHosts),
		},
		ResolveCacheImporterFuncs: map[string]remotecache.ResolveCacheImporterFunc{
			"local":    local.ResolveCacheImporterFunc(sessions),
			"registry": registry.ResolveCacheImporterFunc(sessions, w.ContentStore(), w.RegistryHosts),
		},
		CacheManager:   solver.NewCacheManager(ctx, "local", keys, worker.NewCacheResultStorage(workers)),
		CacheStore:     keys,
		Entitlements:   []string{entitlements.EntitlementNetworkHost.String()},
		HistoryDB:      history,
		HistoryConfig:  &config.HistoryConfig{MaxEntries: new(int64(0))},
		LeaseManager:   w.LeaseManager(),
		ContentStore:   w.ContentStore(),
		GarbageCollect: w.GarbageCollect,
	})
}
