// Package imagestore keeps a host's images in containerd. It moves them to and from registries, archives and other
// hosts, and unpacks their layers. Docker's rules for names and removal are in runtime/image.
package imagestore

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/opencontainers/go-digest"

	"github.com/minictl/minictl/runtime/diskspace"
)

// Config holds the dependencies of a Store.
type Config struct {
	Client      *containerd.Client // owned by the caller
	Namespace   string             // containerd namespace of the images
	Snapshotter string             // unpacks the layers
	Dir         string             // on the file system whose free space limits pulls, loads and imports
	// Released is called after a containerd lease has ended. The blobs and layers that the lease protected may then
	// need a garbage collection.
	Released func()
	// Collect waits for a garbage collection that begins after the call.
	Collect func(context.Context) error
	// Batch runs fn so that its writes to containerd share one transaction, if that is possible.
	Batch func(ctx context.Context, fn func(context.Context) error) error
	Log   *slog.Logger
}

// Store holds the images of one containerd namespace.
type Store struct {
	client      *containerd.Client
	namespace   string
	snapshotter string
	disk        diskspace.FileSystem
	released    func()
	collect     func(context.Context) error
	batch       func(context.Context, func(context.Context) error) error
	log         *slog.Logger
	elsewhere   Elsewhere // tells when a tag was last set in the rest of the cluster; may be nil

	catalog catalog
	garbage garbage

	repairing sync.Mutex // lets one repair of a damaged layer run at a time
	// A managed name is an image name that the host creates for a service, and removes with Drop once it is unused.
	naming sync.Mutex // held from checking whether a name is managed until changing the name

	dropping    sync.Mutex                  // lets one Drop run at a time
	pendingDrop atomic.Pointer[pendingDrop] // nil unless a Drop runs
}

// New returns a Store.
func New(cfg Config) *Store {
	return &Store{
		client:      cfg.Client,
		namespace:   cfg.Namespace,
		snapshotter: cfg.Snapshotter,
		disk:        diskspace.At(cfg.Dir),
		released:    cfg.Released,
		collect:     cfg.Collect,
		batch:       cfg.Batch,
		log:         cfg.Log,
		catalog:     catalog{entries: map[string]entry{}, names: map[key]map[string]bool{}, descriptions: map[digest.Digest]*description{}},
	}
}

// ctx adds the store's containerd namespace to a context.
func (s *Store) ctx(ctx context.Context) context.Context {
	return namespaces.WithNamespace(ctx, s.namespace)
}
