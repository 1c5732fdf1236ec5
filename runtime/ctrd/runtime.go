// Package ctrd runs containers through containerd, either embedded in this process or external. Images are handled by
// the subpackage imagestore.
package ctrd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/containerd/v2/pkg/namespaces"
	"github.com/containerd/containerd/v2/plugins/snapshots/overlay/overlayutils"
	"github.com/containerd/containerd/v2/version"
	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/wait"
)

// Namespace is minictl's containerd namespace.
const Namespace = "minictl"

// defaultCgroupParent is the default of Config.CgroupParent.
const defaultCgroupParent = "/minictl"

// Config configures a Runtime. Two daemons on one machine must differ in all three directories.
type Config struct {
	// Root keeps images, layers and metadata over reboots.
	Root string
	// State holds bundles and runc's records. Like the containers, it must outlive the daemon but not a reboot.
	State string
	// SocketDir holds the shims' unix sockets; at most 42 characters, since
	// containerd appends a 64-character name and the kernel allows 108.
	SocketDir string
	// External is the address of a containerd that already runs; empty embeds one.
	External string
	// Shim unpacks the shim's binary below dir and returns its absolute path.
	Shim func(dir string) (path string, err error)
	// CgroupParent is the daemon's own parent of the containers' cgroups
	// (default /minictl): it is removed whenever it becomes empty.
	CgroupParent string
	// Registries returns the current registry settings. It may be nil.
	Registries func() image.Registries
	// CheckDatabase validates a bbolt file before containerd opens it. It may be nil.
	CheckDatabase func(path string) error
	// Log also receives containerd's messages.
	Log *slog.Logger
}

// Runtime manages the containers in minictl's namespace of one containerd.
type Runtime struct {
	cfg         Config
	log         *slog.Logger
	client      *containerd.Client
	records     containers.Store // containerd's container records; usable in a transaction of batchWrites
	snapshotter string
	shim        string    // absolute path of the unpacked shim
	launcher    string    // the program that the embedded containerd runs to start a shim; see launcherScript
	server      *embedded // nil with an external containerd
	images      *imagestore.Store
	transfers   *imagestore.Transfers
	version     string

	cgroups   cgroups     // removes empty parent cgroups
	inherited inherited   // containers from before this start, for which a killed daemon may have left processes
	serial    serials     // generates names for temporary snapshots
	oci       ociRuntimes // caches the versions of runc and crun
	mu        sync.Mutex
	tasks     map[string]*Task // one live value per container, so that waits are shared

	// life is cancelled by Close, which then waits for the goroutines in waits.
	life   context.Context
	cancel context.CancelFunc
	waits  sync.WaitGroup
	// removed signals that a layer or a containerd lease has been removed. An external containerd can miss that, so the
	// goroutine nudge then asks it for another garbage collection.
	removed wait.Wakeup
}

// Start brings containerd up (or connects to Config.External) and returns when
// containers can be made. It fails at once, naming the holder's directory, when
// another daemon owns Config.Root.
func Start(ctx context.Context, cfg Config) (*Runtime, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.CgroupParent == "" {
		cfg.CgroupParent = defaultCgroupParent
	}
	if n := len(cfg.SocketDir); n == 0 || n > maxSocketDir {
		return nil, fmt.Errorf("start containerd: socket directory %q: need 1 to %d characters: %w",
			cfg.SocketDir, maxSocketDir, errdefs.ErrInvalidArgument)
	}

	if cfg.Shim == nil {
		return nil, fmt.Errorf("start containerd: no shim given: %w", errdefs.ErrInvalidArgument)
	}

	r := &Runtime{cfg: cfg, log: cfg.Log, tasks: map[string]*Task{}, removed: wait.NewWakeup()}
	r.life, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if err := r.open(ctx); err != nil {
		_ = r.Close()
		return nil, err
	}

	if r.server == nil {
		r.waits.Go(r.nudge)
	}
	r.waits.Go(func() { r.OCIRuntimes(r.life) }) // warm the cache
	return r, nil
}

// open starts or connects to containerd, installs the shim, and cleans up after the previous daemon.
func (r *Runtime) open(ctx context.Context) (err error) {
	if err := os.MkdirAll(r.cfg.SocketDir, 0o700); err != nil {
		return fmt.Errorf("start containerd: %w", err)
	}

	if cfg := r.cfg; cfg.External == "" {
		if r.server, err = startEmbedded(ctx, cfg); err != nil {
			return err
		}
		r.client, r.records = r.server.client, metadata.NewContainerStore(r.server.gc.db)
	} else {
		if r.client, err = containerd.New(cfg.External, containerd.WithTimeout(5*time.Second)); err != nil {
			return fmt.Errorf("connect to containerd at %s: %w", cfg.External, err)
		}
		r.records = r.client.ContainerService()
	}

	shims := filepath.Join(r.cfg.Root, "shims")
	if r.shim, err = r.cfg.Shim(shims); err != nil {
		return fmt.Errorf("unpack shim: %w", err)
	}
	if r.server != nil {
		if r.launcher, err = writeLauncher(ctx, shims, r.shim); err != nil {
			return fmt.Errorf("write the shim's launcher: %w", err)
		}
	}
	if err := r.ready(ctx); err != nil {
		return fmt.Errorf("reach containerd: %w", err)
	}
	if _, err := FindOCI(""); err != nil {
		r.log.Warn("no container can start yet", "err", err)
	}

	r.snapshotter = r.pickSnapshotter(ctx)
	r.images = imagestore.New(imagestore.Config{
		Client:      r.client,
		Namespace:   Namespace,
		Snapshotter: r.snapshotter,
		Dir:         r.cfg.Root,
		Released:    r.scheduleNudge,
		Collect:     r.collectGarbage,
		Batch:       r.batchWrites,
		Log:         r.log,
	})
	r.transfers = imagestore.NewTransfers(r.images, r.cfg.Registries)

	if err := r.inherit(ctx); err != nil {
		return fmt.Errorf("list containers: %w", err)
	}
	if err := r.sweep(ctx); err != nil {
		r.log.Warn("left-over layers not removed", "err", err)
	}
	r.removeOldShims(shims)
	return nil
}

// ready asks for the version, which proves the connection, and makes our namespace.
func (r *Runtime) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()

	if r.server != nil {
		r.version = normalizeVersion(version.Version)
	} else {
		v, err := r.client.Version(ctx)
		if err != nil {
			return err
		}
		r.version = normalizeVersion(v.Version)
	}

	err := r.client.NamespaceService().Create(r.ctx(ctx), Namespace, nil)
	if err != nil && !errdefs.IsAlreadyExists(err) { // it exists on every start but the first
		return fmt.Errorf("create namespace: %w", err)
	}
	return nil
}

// The snapshotters.
const overlay, native = "overlayfs", "native"

// pickSnapshotter prefers overlayfs. The native snapshotter copies whole layers, but works on file systems that
// overlayfs rejects, such as older ZFS and overlayfs itself.
func (r *Runtime) pickSnapshotter(ctx context.Context) string {
	var err error
	if r.server != nil {
		// containerd does not check this, and every container would fail to mount.
		err = overlayutils.Supported(filepath.Join(r.cfg.Root, layersOverlay))
	} else {
		// Any call shows whether the external containerd has this snapshotter. errStop ends the walk at once.
		err = r.client.SnapshotService(overlay).Walk(r.ctx(ctx), func(context.Context, snapshots.Info) error { return errStop })
	}
	if err == nil || errors.Is(err, errStop) {
		return overlay
	}
	if image.IsNoSpace(err) && !exists(filepath.Join(r.cfg.Root, layersNative, "metadata.db")) {
		return overlay // the check could not be made, and no earlier start has needed the other snapshotter
	}

	r.log.Warn("overlayfs does not work here: every container gets a full copy of its image", "path", r.cfg.Root, "err", err)
	return native
}

// ImageStore returns the images of this containerd. The store is usable until Close.
func (r *Runtime) ImageStore() *imagestore.Store { return r.images }

// ImageTransfers returns what pulls and pushes the images of ImageStore.
func (r *Runtime) ImageTransfers() *imagestore.Transfers { return r.transfers }

// Address returns the socket at which other processes reach this containerd.
func (r *Runtime) Address() string { return cmp.Or(r.cfg.External, apiSocket(r.cfg)) }

// Snapshotter returns the snapshotter of new containers: "overlayfs" or "native".
func (r *Runtime) Snapshotter() string { return r.snapshotter }

// snapshotterOf returns the snapshotter that holds a container's writable layer. It differs from the current one if the
// data root has moved to another file system.
func (r *Runtime) snapshotterOf(ctx context.Context, id string) snapshots.Snapshotter {
	name := r.snapshotter
	if rec, err := r.records.Get(r.ctx(ctx), id); err == nil && rec.Snapshotter != "" {
		name = rec.Snapshotter
	}
	return r.client.SnapshotService(name)
}

var errStop = errors.New("stop")

// ctx puts our containerd namespace into a context.
func (r *Runtime) ctx(ctx context.Context) context.Context {
	return namespaces.WithNamespace(ctx, Namespace)
}

// Version returns containerd's version, such as "v2.4.2".
func (r *Runtime) Version() string { return r.version }

// Close stops or disconnects from containerd. Containers keep running.
func (r *Runtime) Close() error {
	var err error
	r.cancel()
	r.waits.Wait()
	if r.client != nil {
		err = r.client.Close()
	}
	if r.server != nil {
		r.server.close()
	}
	return err
}
