package engine

import (
	"log/slog"
	"sync/atomic"

	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/network/leases"
	"github.com/minictl/minictl/cmd/internal/host/network/ports"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/host/storage/volumes"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
)

// Lifecycle starts, pauses, stops and removes containers, and applies their restart policies. These steps share one
// type because they lead to each other: a start watches for the exit, and the exit causes a restart or a removal.
type Lifecycle struct {
	log        *slog.Logger
	background *background.Group
	events     *eventlog.Feed
	state      *state.DB
	containers *inventory.Inventory
	volumes    *volumes.Volumes
	leases     *leases.Leases // allocates the containers' IP addresses
	names      *discovery.Names
	endpoints  *endpoints.Endpoints
	ports      *ports.Ports
	runtime    Runtime
	files      Files

	mounter *mounter
	logs    *Logs
	execs   *Execs
	health  *HealthChecker
	tasks   *taskBuilder

	restored chan struct{}     // closed by StartAtBoot: nothing restarts automatically before
	booting  []<-chan struct{} // each is closed when a start at boot has been tried; only StartAtBoot writes it
	halting  atomic.Bool       // the host is shutting down; see Halt
}

func newLifecycle(
	cfg Config, mounter *mounter, logs *Logs, execs *Execs, health *HealthChecker, tasks *taskBuilder,
) *Lifecycle {
	lc := &Lifecycle{
		log:        cfg.Log,
		background: cfg.Background,
		events:     cfg.Events,
		state:      cfg.State,
		containers: cfg.Containers,
		volumes:    cfg.Volumes,
		leases:     cfg.Leases,
		names:      cfg.Names,
		endpoints:  cfg.Endpoints,
		ports:      cfg.Ports,
		runtime:    cfg.Runtime,
		files:      cfg.Files,
		mounter:    mounter,
		logs:       logs,
		execs:      execs,
		health:     health,
		tasks:      tasks,
		restored:   make(chan struct{}),
	}
	lc.halting.Store(cfg.Halting)
	return lc
}
