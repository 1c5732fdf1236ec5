package volumes

import (
	"context"
	"log/slog"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/runtime/fstimeout"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// Needs knows which volumes services, releases and deploys need.
type Needs interface {
	// Volume reports whether one is needed now. It fails if that cannot be found out.
	Volume(ctx context.Context, c volume.Instance) (needed bool, err error)
	// Successor returns the host of the volume that a user has chosen over this one, or "". It fails if that is unknown.
	Successor(ctx context.Context, c volume.Instance) (host string, err error)
	// CheckUnbound returns an error, which names the way out, if an existing service is bound to the volume.
	CheckUnbound(ctx context.Context, c volume.Instance) error
	// CheckUnprotected returns an error if the volume belongs to a protected stack, and the user has not confirmed its removal.
	CheckUnprotected(ctx context.Context, name, creator string) error
}

// Config holds the dependencies of [Volumes].
type Config struct {
	Log    *slog.Logger
	Events *eventlog.Feed
	State  *state.DB
	Dir    string // parent directory of the volumes
	// RootFS calls fn with the root of a container that does not run.
	RootFS func(ctx context.Context, container string, fn func(root string) error) error
	Needs  Needs
	// RemoveEndedReplicas removes containers if all of them are services' replicas that do not run. Optional.
	RemoveEndedReplicas func(ctx context.Context, containers []string) error
	// Processes returns those of the container with a process ID. The default reads /proc.
	Processes func(pid int) []process.Process
}

// Volumes holds the parts that manage this host's volumes, and restores their state when the daemon starts.
type Volumes struct {
	Storage      *Storage
	FileSystems  *FileSystems
	Runs         *Runs
	Inventory    *Inventory
	Lifecycle    *Lifecycle
	Mounter      *Mounter
	Readings     *Readings
	Departures   *Departures
	Leftovers    *Leftovers
	Arrivals     *Arrivals
	ProjectFiles *ProjectFiles
	Commands     *Commands

	log   *slog.Logger
	guard *fstimeout.Guard // all parts share it; see reach.go
	table *table
}

// New returns an empty Volumes. Call Restore to load the existing ones.
func New(cfg Config) *Volumes {
	if cfg.Processes == nil {
		cfg.Processes = process.InContainer
	}
	local := volume.NewLocal(cfg.Dir)

	v := &Volumes{log: cfg.Log, guard: &fstimeout.Guard{}}
	v.table = &table{
		events: cfg.Events,
		db:     cfg.State,
		byName: map[string]*entry{},
		claims: map[string]*claim{},
	}
	v.Storage = &Storage{dir: cfg.Dir, local: local, guard: v.guard, table: v.table}
	v.FileSystems = &FileSystems{
		log:     cfg.Log,
		local:   local,
		table:   v.table,
		storage: v.Storage,
		added:   wait.NewWakeup(),
	}
	v.Runs = &Runs{
		log:         cfg.Log,
		guard:       v.guard,
		storage:     v.Storage,
		rootFS:      cfg.RootFS,
		processes:   cfg.Processes,
		processRoot: process.Root,
		byContainer: map[string]*run{},
		waiting:     map[string]cachedCommands{},
	}
	v.Inventory = &Inventory{log: cfg.Log, local: local, guard: v.guard, table: v.table, storage: v.Storage}
	v.Lifecycle = &Lifecycle{
		log:         cfg.Log,
		db:          cfg.State,
		local:       local,
		guard:       v.guard,
		table:       v.table,
		storage:     v.Storage,
		fileSystems: v.FileSystems,

		removeEndedReplicas: cfg.RemoveEndedReplicas,
	}
	v.Mounter = &Mounter{
		log:     cfg.Log,
		local:   local,
		guard:   v.guard,
		table:   v.table,
		storage: v.Storage,
		runs:    v.Runs,
		rootFS:  cfg.RootFS,
	}
	v.Readings = &Readings{
		dir:     cfg.Dir,
		local:   local,
		guard:   v.guard,
		table:   v.table,
		storage: v.Storage,
		runs:    v.Runs,
		mounter: v.Mounter,
	}
	v.Departures = &Departures{dir: cfg.Dir, table: v.table, storage: v.Storage}
	v.Leftovers = &Leftovers{
		local:     local,
		table:     v.table,
		storage:   v.Storage,
		lifecycle: v.Lifecycle,
		mounter:   v.Mounter,
		readings:  v.Readings,
	}
	v.Arrivals = &Arrivals{
		log:         cfg.Log,
		db:          cfg.State,
		dir:         cfg.Dir,
		local:       local,
		guard:       v.guard,
		table:       v.table,
		storage:     v.Storage,
		fileSystems: v.FileSystems,
		runs:        v.Runs,
		mounter:     v.Mounter,
		readings:    v.Readings,
	}
	v.ProjectFiles = &ProjectFiles{table: v.table, storage: v.Storage}
	v.Commands = &Commands{
		log:       cfg.Log,
		events:    cfg.Events,
		needs:     cfg.Needs,
		local:     local,
		table:     v.table,
		storage:   v.Storage,
		lifecycle: v.Lifecycle,
		mounter:   v.Mounter,
		arrivals:  v.Arrivals,
		readings:  v.Readings,
	}
	return v
}

// NewFileUpdater returns a FileUpdater. New cannot build it, because the containers' engine depends on the volumes.
func (v *Volumes) NewFileUpdater(containers Freezer) *FileUpdater {
	return &FileUpdater{
		table:        v.table,
		storage:      v.Storage,
		readings:     v.Readings,
		projectFiles: v.ProjectFiles,
		containers:   containers,
	}
}
