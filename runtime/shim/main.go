// Package shim implements the per-container shim. It wraps containerd's runc shim, and adds the container's stdio, its
// log, and a store for file descriptors that must outlive the daemon.
package shim

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/manager"
	"github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2/task"
	"github.com/containerd/containerd/v2/core/events"
	"github.com/containerd/containerd/v2/pkg/shim"
	"github.com/containerd/containerd/v2/pkg/shutdown"
	"github.com/containerd/containerd/v2/plugins"
	"github.com/containerd/plugin"
	"github.com/containerd/plugin/registry"
)

// There is one mostly idle shim per container, so memory matters more than CPU time. A shim starts with GOGC at
// startPercent, and lowers it to gcPercent after settleTime. Its start-up garbage is collected only then, so that
// short-lived containers never wait for a collection.
const (
	startPercent = 100 // Go's default: no collection below a 4 MB heap
	gcPercent    = 20
	settleTime   = 2 * time.Second
)

// Main runs the shim by containerd's command line (start, delete, or the server).
func Main() {
	// If the arguments end in "start serve", this process answers containerd's "start" and then becomes the server
	// itself, instead of starting a second process.
	args, inPlace := cutServe(os.Args)
	if inPlace {
		os.Args = args
		if err := startInPlace(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}

	// Imported packages may have put plugins of the daemon's side into the global
	// registry; this process serves a task and nothing else.
	registry.Reset()
	registry.Register(&plugin.Registration{
		Type:     plugins.TTRPCPlugin,
		ID:       "task",
		Requires: []plugin.Type{plugins.EventPlugin, plugins.InternalPlugin},
		InitFn:   newTaskService,
	})

	// fastManager skips needless calls of runc. startLegacy answers the "start" of a containerd before 2.3.
	m := fastManager{manager.NewShimManager("io.containerd.runc.v2")}
	if done, err := startLegacy(m, os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	} else if done {
		return
	}
	shim.RunShim(context.Background(), m)
}

func newTaskService(ic *plugin.InitContext) (any, error) {
	debug.SetGCPercent(startPercent) // overrides the 40 that containerd's shim package has set

	// A shim and runc, which inherits the variable, do one thing at a time. More threads would only spin and share out the
	// collection of a tiny heap, which containerd forces twice a minute in every shim.
	runtime.GOMAXPROCS(1)
	if err := os.Setenv("GOMAXPROCS", "1"); err != nil {
		return nil, err
	}

	time.AfterFunc(settleTime, func() {
		debug.SetGCPercent(gcPercent)
		debug.FreeOSMemory()
	})

	pub, err := ic.GetByID(plugins.EventPlugin, "publisher")
	if err != nil {
		return nil, err
	}

	sd, err := ic.GetByID(plugins.InternalPlugin, "shutdown")
	if err != nil {
		return nil, err
	}

	// On cgroup v1, containerd's OOM watcher takes the shutdown of its context for an error, and logs it in a loop until the exit.
	ctx := context.WithoutCancel(ic.Context)
	t, err := task.NewTaskService(ctx, publisher{pub.(shim.Publisher)}, sd.(shutdown.Service))
	if err != nil {
		return nil, err
	}
	return &service{TTRPCTaskService: t, shutdown: sd.(shutdown.Service)}, nil
}

// publisher ignores errors. The daemon may be down, and queries the shim rather than relying on events.
type publisher struct{ shim.Publisher }

// Publish implements events.Publisher.
func (p publisher) Publish(ctx context.Context, topic string, event events.Event) error {
	_ = p.Publisher.Publish(ctx, topic, event)
	return nil
}
