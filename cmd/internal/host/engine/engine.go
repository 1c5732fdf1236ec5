package engine

import (
	"context"
	"io"
	"log/slog"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/runtime/archive"
	"github.com/minictl/minictl/runtime/cdi"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/ctrd/imagestore"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
)

// Runtime creates containers and their processes.
type Runtime interface {
	Create(ctx context.Context, id, imageID string, labels map[string]string) error
	CreateEmpty(ctx context.Context, id string) error
	Remove(ctx context.Context, id string) error
	Containers(ctx context.Context) ([]string, error)
	NewTask(ctx context.Context, id string, o ctrd.TaskOptions) (*ctrd.Task, error)
	LoadTask(ctx context.Context, id string) (*ctrd.Task, error)
	OCIRuntimes(ctx context.Context) []ctrd.OCIRuntime
}

// Files gives access to containers' file systems.
type Files interface {
	RootFS(ctx context.Context, id string, fn func(root string) error) error
	ReadRootFS(ctx context.Context, id string, fn func(root string) error) error
	ProcessFiles(id string, pid int, fn func(*archive.Root) error) error
	StoppedFiles(ctx context.Context, id string, binds []specs.Mount, readOnly bool, fn func(*archive.Root) error) error
	RebindSocket(id string, pid int, source, target string, readOnly bool) error
	Export(ctx context.Context, id string, w io.Writer) error
	Changes(ctx context.Context, id string, hide func(path string) bool) ([]ctrd.Change, error)
	Commit(ctx context.Context, id, imageID string, o imagestore.CommitOptions) (string, error)
	Usage(ctx context.Context, id string) (int64, error)
}

// Images finds this host's images.
type Images interface {
	Image(ctx context.Context, ref string) (image.Image, error)
}

// Config is what an [Engine] is built from.
type Config struct {
	Log        *slog.Logger
	Root       string   // the data directory
	ExecRoot   string   // a directory that a reboot empties
	Sockets    []string // the paths at which the API is served
	NodeName   string
	Host       oci.Host
	Devices    cdi.Registry
	DefaultLog mobycontainer.LogConfig
	Defaults   func() container.Defaults // current
	Halting    bool                      // containers are restored only for Halt: none starts

	Background *background.Group
	Events     *eventlog.Feed
	State      *state.DB
	Containers *inventory.Inventory
	Volumes    *volumes.Volumes
	Leases     *leases.Leases
	Ports      *ports.Ports
	Catalog    *catalog.Catalog
	Directory  *directory.Directory
	Names      *discovery.Names
	Endpoints  *endpoints.Endpoints

	Runtime Runtime
	Files   Files
	Images  Images

	// StackLimits reads a stack's limits. It needs no leader.
	StackLimits func(ctx context.Context, stack string) (api.StackLimits, error)
	// IsSettled is false while an upgrade may still go back.
	IsSettled func() bool

	// Received counts what has arrived at the interface that carries a container's hidden gateway endpoint, if it has one.
	Received func(state.Status) (iface string, received nl.Traffic)

	// Init unpacks the program of --init below a directory, and returns its path.
	Init func(dir string) (string, error)
}

// Engine holds the parts that other packages use. The package comment lists their jobs.
type Engine struct {
	Logs         *Logs
	Execs        *Execs
	Health       *HealthChecker
	Creator      *Creator
	Lifecycle    *Lifecycle
	Restorer     *Restorer
	Editor       *Editor
	Inspector    *Inspector
	Attacher     *Attacher
	Filesystems  *Filesystems
	Trials       *TrialRunner
	Runtimes     *OCIRuntimes
	StackCgroups *StackCgroups
}

// New returns an engine. [Restorer.Restore] must run before the engine serves requests.
func New(cfg Config) *Engine {
	mounts := newMounter(cfg)
	users := &userCache{roots: cfg.Files}
	logs := newLogs(cfg)
	stacks := newStackCgroups(cfg)
	tasks := newTaskBuilder(cfg, mounts, users, logs, stacks)

	e := &Engine{Logs: logs, StackCgroups: stacks}
	e.Execs = newExecs(cfg)
	e.Health = newHealthChecker(cfg, e.Execs)
	e.Creator = newCreator(cfg, mounts)
	e.Lifecycle = newLifecycle(cfg, mounts, logs, e.Execs, e.Health, tasks)
	e.Restorer = newRestorer(cfg, mounts, e.Health, e.Lifecycle)
	e.Editor = newEditor(cfg, stacks)
	e.Inspector = newInspector(cfg, logs, e.Execs)
	e.Attacher = newAttacher(cfg, logs)
	e.Filesystems = newFilesystems(cfg, mounts, users)
	e.Trials = newTrialRunner(cfg, tasks, e.Creator)
	e.Runtimes = newOCIRuntimes(cfg)
	return e
}
