package ctrd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/cmd/containerd/server"
	srvconfig "github.com/containerd/containerd/v2/cmd/containerd/server/config"
	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/mount"
	runtimev2 "github.com/containerd/containerd/v2/core/runtime/v2"
	"github.com/containerd/containerd/v2/plugins"
	"github.com/containerd/containerd/v2/version"
	"github.com/containerd/errdefs"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
)

// maxSocketDir is containerd's own limit for a shim's socket directory on Linux.
const maxSocketDir = 42

// embedded is containerd's server inside this process.
type embedded struct {
	srv    *server.Server
	client *containerd.Client
	tasks  *runtimev2.TaskManager
	gc     *collector // schedules containerd's garbage collections
	lock   *os.File   // keeps other daemons out of Config.Root
	logs   *slogHook
	cancel context.CancelFunc // ends the server's own loops
}

// stopTimeout bounds a shutdown: containerd's database waits for a garbage
// collection that runs, and the process ends soon after anyway.
const stopTimeout = 5 * time.Second

// captureKey is the context key of the *embedded that receives the in-memory client.
type captureKey struct{}

// startEmbedded runs the server. It takes the file lock first, because containerd would block silently on a database
// that another daemon has open.
func startEmbedded(ctx context.Context, cfg Config) (*embedded, error) {
	lock, err := takeLock(filepath.Join(cfg.Root, "lock"))
	if err != nil {
		return nil, err
	}
	e := &embedded{lock: lock}
	if err := checkDatabases(cfg.Root, cfg.CheckDatabase); err != nil {
		e.close()
		return nil, fmt.Errorf("start containerd: %w", err)
	}
	if err := e.start(ctx, cfg); err != nil {
		e.close()
		return nil, fmt.Errorf("start containerd in %s: %w", cfg.Root, err)
	}
	return e, nil
}

// takeLock locks the file at path until it is closed, and writes this process's ID into it. It does not wait.
func takeLock(path string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}

	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}

	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		holder := make([]byte, 32)
		n, _ := f.ReadAt(holder, 0)
		f.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		return nil, fmt.Errorf("lock %s: another daemon (process %s) uses %s: %w",
			path, strings.TrimSpace(string(holder[:n])), filepath.Dir(path), errdefs.ErrUnavailable)
	}

	// The PID only improves another daemon's error message, so errors are ignored.
	_ = f.Truncate(0)
	_, _ = fmt.Fprintf(f, "%d\n", os.Getpid())
	return f, nil
}

func (e *embedded) start(ctx context.Context, cfg Config) error {
	// The server outlives the call that starts it: a cancelled start-up context
	// must not take its listeners down later.
	ctx, e.cancel = context.WithCancel(context.WithoutCancel(ctx))
	ctx, e.logs = bridgeLogs(ctx, cfg.Log)
	c := serverConfig(cfg)
	if err := server.CreateTopLevelDirectories(c); err != nil {
		return err
	}

	// containerd creates this directory with the first blob, and its garbage collection fails until then.
	if err := os.MkdirAll(filepath.Join(cfg.Root, blobsDir), 0o755); err != nil {
		return err
	}
	if err := mount.SetTempMountLocation(filepath.Join(cfg.Root, "tmpmounts")); err != nil {
		return err
	}
	if _, err := mount.CleanupTempMounts(0); err != nil {
		return err
	}

	registerPlugins()
	srv, err := server.New(context.WithValue(ctx, captureKey{}, e), c)
	if err != nil {
		return err
	}

	e.srv = srv
	if err := srv.Start(ctx); err != nil {
		return err
	}
	srv.Wait() // until the plugins are ready, not until the server ends
	if e.client == nil {
		return errors.New("no in-memory client was made")
	}
	return nil
}

// registerPlugins registers the stores, the collector, and the plugin that creates the in-memory client. The plugin registry is global, so
// they are registered once per process, and the second finds its server in the context.
func registerPlugins() {
	const id = "minictl"
	// The filter selects plugins to leave out, so this lists all of them.
	for _, p := range registry.Graph(func(*plugin.Registration) bool { return false }) {
		if p.ID == id {
			return
		}
	}

	registerStores()
	registry.Register(&plugin.Registration{
		Type:     plugins.GCPlugin,
		ID:       id,
		Requires: []plugin.Type{plugins.MetadataPlugin},
		InitFn: func(ic *plugin.InitContext) (any, error) {
			db, err := ic.GetSingle(plugins.MetadataPlugin)
			if err != nil {
				return nil, err
			}
			c := newCollector(db.(*metadata.DB))
			go c.run(ic.Context)
			return c, nil
		},
	})

	registry.Register(&plugin.Registration{
		Type: plugins.GRPCPlugin,
		ID:   id,
		Requires: []plugin.Type{
			plugins.EventPlugin, plugins.LeasePlugin, plugins.SandboxStorePlugin,
			plugins.TransferPlugin, plugins.MountManagerPlugin, plugins.ServicePlugin, plugins.RuntimePluginV2, plugins.GCPlugin,
		},
		InitFn: func(ic *plugin.InitContext) (any, error) {
			e, ok := ic.Context.Value(captureKey{}).(*embedded)
			if !ok {
				return nil, plugin.ErrSkipPlugin
			}
			tasks, err1 := ic.GetByID(plugins.RuntimePluginV2, "task")
			gc, err2 := ic.GetSingle(plugins.GCPlugin)
			c, err3 := containerd.New("", containerd.WithInMemoryServices(ic))
			if err := errors.Join(err1, err2, err3); err != nil {
				return nil, err
			}
			e.client, e.tasks, e.gc = c, tasks.(*runtimev2.TaskManager), gc.(*collector)
			return c, nil
		},
	})
}

// apiSocket is where the embedded server serves its API; shims' sockets are named after it.
func apiSocket(cfg Config) string { return filepath.Join(cfg.State, "containerd.sock") }

// serverConfig names every path explicitly: each default is one that a system's
// own containerd uses too.
func serverConfig(cfg Config) *srvconfig.Config {
	sock := apiSocket(cfg)
	return &srvconfig.Config{
		Version: version.ConfigVersion,
		Root:    cfg.Root,
		State:   cfg.State,
		// At start-up containerd kills a container if its shim does not answer within shim.load. A swapped-out shim can
		// miss the default of 5 s. A dead shim costs no time, since it refuses the connection.
		Timeouts: map[string]string{
			"io.containerd.timeout.shim.load":     "30s",
			"io.containerd.timeout.shim.cleanup":  "15s",
			"io.containerd.timeout.shim.shutdown": "15s",
		},
		Plugins: map[string]any{
			"io.containerd.server.v1.grpc": map[string]any{"address": sock},
			// The shims publish their events over this one.
			"io.containerd.server.v1.ttrpc":   map[string]any{"address": sock + ".ttrpc"},
			"io.containerd.shim.v1.manager":   map[string]any{"socket_dir": filepath.Clean(cfg.SocketDir)},
			"io.containerd.internal.v1.opt":   map[string]any{"path": filepath.Join(cfg.Root, "opt")},
			"io.containerd.transfer.v1.local": map[string]any{"max_concurrent_downloads": 3},
		},
		// Nobody reads the metrics of a server that only this process calls.
		DisabledPlugins: []string{"io.containerd.metrics.v1.grpc-prometheus", "io.containerd.server.v1.grpc-tcp"},
		RequiredPlugins: []string{
			"io.containerd.metadata.v1.bolt", "io.containerd.runtime.v2.task", "io.containerd.shim.v1.manager",
			"io.containerd.grpc.v1.tasks", "io.containerd.server.v1.grpc", "io.containerd.server.v1.ttrpc",
			"io.containerd.grpc.v1.minictl",
		},
	}
}

// normalizeVersion adds the "v" prefix and strips build suffixes.
func normalizeVersion(v string) string {
	v, _, _ = strings.Cut(v, "+")
	v, _, _ = strings.Cut(v, "~")
	return "v" + strings.TrimPrefix(v, "v")
}

func (e *embedded) close() {
	if e.cancel != nil {
		// Before Stop: a garbage collection that finds its databases closed blocks
		// for ever, and the rest of Stop behind it.
		e.cancel()
		e.logs.closed.Store(true)
	}

	if e.srv != nil {
		done := make(chan struct{})
		go func() { e.srv.Stop(); close(done) }()
		timer := time.NewTimer(stopTimeout)
		defer timer.Stop()
		select {
		case <-done:
		case <-timer.C:
		}
	}

	if e.lock != nil {
		_ = e.lock.Close()
	}
}
