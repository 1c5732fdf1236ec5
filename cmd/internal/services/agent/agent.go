// Package agent runs the tasks that the leader assigned to this host as containers, and reports their status.
//
// Each task has a runner: a goroutine that compares the desired state with the container, takes one action (see next),
// and repeats when either changes. After a daemon restart, runners adopt the existing containers.
//
// Package replica has the rules for a container's end. restart.go and unhealthy.go carry them out.
package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/probe"
	"github.com/minictl/minictl/netdriver/sockets"
	"github.com/minictl/minictl/runtime/oomscore"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// readRetry is the delay before a failed read from the leader is retried.
const readRetry = 500 * time.Millisecond

// Containers is the part of the engine that manages containers.
type Containers interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	// ContainerStartOn returns a *volume.BusyError while a predecessor writes to the container's storage.
	ContainerStartOn(ctx context.Context, ref string, terms volume.MountRequirements) error
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	// ContainerEnd reports whether a container was told to stop, and whether its host went down under it.
	ContainerEnd(id string) (stopped, interrupted bool)
	ContainerRename(ctx context.Context, ref, name string) error
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	FollowEvents(ctx context.Context, f api.Filters) <-chan events.Message
}

// Crashes is the part of the engine that explains a container's end, and starts the container again.
type Crashes interface {
	// ContainerCommands reports whether a user has stopped a container, and whether a restart or a removal is at work on it.
	ContainerCommands(id string) (stoppedByUser, inProgress bool)
	// ContainerAwaitRestart puts an exited container into the state restarting. An automatic restart counts in RestartCount, and
	// is a conflict if a user has stopped the container.
	ContainerAwaitRestart(id string, run object.Status, isAutomatic bool) error
	// ContainerAnnouncedRun returns the run of the last such call, even by an earlier daemon, or nil.
	ContainerAnnouncedRun(id string) *object.Status
	// ContainerRestartOn is ContainerStartOn for a container in that state. It does nothing if a stop has ended the state.
	ContainerRestartOn(ctx context.Context, id string, terms volume.MountRequirements) error
	// AppendToLog adds a line to the log of a stopped container.
	AppendToLog(id, line string) error
	// OOMKills counts the processes of a running container that the kernel has killed for lack of memory.
	OOMKills(id string) int
	// StackLimitReached returns the memory limit of a container's stack if that explains the last kill, and otherwise 0.
	StackLimitReached(id string) int64
}

// Images finds and pulls images.
type Images interface {
	ImageInspect(ctx context.Context, ref string) (image.InspectResponse, error)
	// PullFromMembers reports whether the image was pulled from a cluster member.
	PullFromMembers(ctx context.Context, ref string, p api.Progress) (found bool, err error)
	ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error
}

// Balancer adds a container to, or removes it from, its service's names, addresses and ports on all hosts. Serve and
// Withdraw wait for the live hosts, and return those that did not acknowledge.
type Balancer interface {
	// List lets the peers of a container that is about to start find it before it serves.
	List(containerID string, t *object.Task)
	Serve(ctx context.Context, containerID string, t *object.Task) (missing []string, err error)
	Withdraw(ctx context.Context, containerID string) (missing []string, err error)
}

// Config holds the dependencies of an Agent.
type Config struct {
	Log        *slog.Logger
	Store      store.Store
	Node       func() string // this host's ID, which changes when it joins a cluster
	Containers Containers
	Crashes    Crashes
	Images     Images
	Volumes    Volumes
	Snapshots  func() []object.Snapshot    // the dated copies on this host; optional
	Room       func() *int64               // see object.Storage; optional
	DiskFull   func() bool                 // likewise
	Memory     func() (inUse, total int64) // in bytes; optional
	OOMScores  oomscore.Scores
	Balancer   Balancer
	Edge       Edge
	Ports      Ports
	// StackMemory returns object.Storage.StackMemory. Optional.
	StackMemory func() map[string]int64
	// RoomShare returns the share of this host's free memory, or of what its stack's limits leave, that another container like a running one
	// would take. Optional.
	RoomShare func(containerID string) float64
	// RunHook runs a command in a container, and returns its exit code and output.
	RunHook func(ctx context.Context, containerID string, hook api.Hook) (int, string, error)
	// AddAssets copies some directories of an image into a stopped container, whose own files stay as they are.
	AddAssets func(ctx context.Context, containerID, image string, dirs []string) error
	// Probe sends requests to a replica on this host. Optional.
	Probe        func(context.Context, probe.Request) (probe.Response, error)
	LogArchive   LogArchive   // optional
	ExitLog      ExitLog      // optional
	ProjectFiles ProjectFiles // optional
	// Files expands tasks' templates and provides their secrets and configs.
	Files files.Tasks
	// NetworkName returns the name of the network that a spec has by its ID.
	NetworkName func(ctx context.Context, id string) (string, error)
	// HasLeader reports whether the cluster has a leader. Without one, the agent restarts all exited containers itself.
	HasLeader func() bool
	// IsElecting reports whether the cluster lacks a leader, but is likely to have one soon. Optional.
	IsElecting func() bool
	// StoreIsFull reports whether this host's copy of the store has stopped following for lack of disk space. Optional.
	StoreIsFull func() bool
	// Refused reports whether the managers reject this host, as they do once it is removed. Optional.
	Refused func() bool
	// Removed reports whether they do so because this host is no longer a member. Optional.
	Removed func() bool
	// LeftOut reports whether the cluster was taken over, and goes on without this host. Optional.
	LeftOut func() bool
	// Leaving reports whether this host is stopping its containers in order to leave the cluster. Optional.
	Leaving func() bool
	// Alive reports whether this host hears a node.
	Alive func(node string) bool
}

// Agent runs the tasks of one host.
type Agent struct {
	cfg      Config
	log      *slog.Logger
	reporter *reporter
	removed  atomic.Bool // see checkRemoval

	logsChanged wait.Wakeup // a container was removed, which may have archived its log

	// These read a process's sockets. Tests have no processes.
	listeners func(pid int) ([]netip.AddrPort, error)
	servers   func(pid int) (map[port]bool, error)
	clients   func(pid int, skipIdle bool) (int, error)
	requests  func(pid int, at netip.Addr) (int, error)

	mu      sync.Mutex
	view    *object.View       // only Run writes it
	runners map[string]*runner // by task
	silent  []string           // the hosts that a withdrawal has waited for in vain
	wg      sync.WaitGroup

	// overlaps holds the RoomShare of each task that has started beside its predecessor. mu guards it.
	overlaps map[string]float64
}

// New returns an Agent. Call Run to start it.
func New(cfg Config) *Agent {
	return &Agent{
		cfg: cfg, log: cfg.Log.With("component", "agent"), runners: map[string]*runner{}, overlaps: map[string]float64{},
		reporter:    newReporter(cfg.Store, cfg.Log, cfg.Files.Hostname),
		logsChanged: wait.NewWakeup(),
		view:        object.NewView(), listeners: sockets.Listeners, servers: servers, clients: clients, requests: requests,
	}
}

// Run manages tasks until ctx is done. It leaves the containers running for the next Agent to adopt.
func (a *Agent) Run(ctx context.Context) error {
	defer a.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	containerEvents := a.cfg.Containers.FollowEvents(ctx, filters.Set{"type": {string(events.ContainerEventType): true}})

	found, err := a.containers(ctx)
	if err != nil {
		return err
	}

	tasks, err := object.TaskKeys().Watch(ctx, a.cfg.Store)
	if err != nil {
		return fmt.Errorf("follow tasks: %w", err)
	}

	a.wg.Go(func() { a.reporter.run(ctx) })
	a.wg.Go(func() { a.followVolumes(ctx) })
	a.wg.Go(func() { a.followPorts(ctx) })
	a.wg.Go(func() { a.watchOOMKills(ctx) })
	a.wg.Go(func() { a.pruneLogs(ctx) })
	a.wg.Go(func() { a.obeyWhileFull(ctx) })

	compare := time.NewTicker(compareEvery)
	defer compare.Stop()

	first := true
	for {
		select {
		case batch, open := <-tasks:
			if !open {
				return nil
			}
			a.assign(ctx, batch, found)
			if first {
				first = false
				leftover := maps.Clone(found) // assign keeps reading found
				a.wg.Go(func() { a.sweep(ctx, leftover) })
			}
		case <-compare.C:
			if !a.storeIsFull() { // or else every report would seem lost
				a.reporter.compare(a.view.Tasks)
			}
			a.checkRemoval()
		case m, open := <-containerEvents:
			if !open {
				return nil
			}
			a.wake(m.Actor.Attributes[object.LabelTaskID])
		case <-ctx.Done():
			return nil
		}
	}
}

func (a *Agent) hostLeaves() bool { return a.cfg.Leaving != nil && a.cfg.Leaving() }

// containers returns this host's task containers, by their tasks' DockerIDs.
func (a *Agent) containers(ctx context.Context) (map[string]container.Summary, error) {
	list, err := a.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"label": {object.LabelTaskID: true}}})
	if err != nil {
		return nil, fmt.Errorf("find tasks' containers: %w", err)
	}
	found := map[string]container.Summary{}
	for _, c := range list {
		if slices.ContainsFunc(c.Names, func(name string) bool { return object.IsTaskContainer(name, c.Labels) }) {
			found[c.Labels[object.LabelTaskID]] = c
		}
	}
	return found, nil
}

// assign passes changed tasks to their runners, and starts runners for this host's new tasks.
func (a *Agent) assign(ctx context.Context, batch []store.Event, found map[string]container.Summary) {
	self := a.cfg.Node()
	a.mu.Lock()
	defer a.mu.Unlock()

	changed, err := a.view.Apply(batch)
	if err != nil {
		a.log.Error("read tasks", "err", err)
	}

	for _, id := range changed {
		t, r := a.view.Tasks[id], a.runners[id]
		mine := t != nil && t.Node == self
		switch {
		case r != nil && mine:
			r.set(t)
		case r != nil: // the task was deleted, or this host has a new node ID
			r.set(nil)
		case mine:
			r = newRunner(a, t, cmp.Or(found[t.DockerID()].ID, t.Status.Container)) // the latter if a user has renamed it
			a.runners[id] = r
			a.reporter.adopt(id, t.Status)
			a.wg.Go(func() { a.run(ctx, r) })
		}
	}
}

func (a *Agent) run(ctx context.Context, r *runner) {
	r.run(ctx)
	if ctx.Err() != nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.runners, r.id)
	a.reporter.forget(r.id)
}

// wake wakes the runner of the task with a DockerID. That of any other container is empty.
func (a *Agent) wake(dockerID string) {
	if dockerID == "" {
		return
	}
	if r, _ := a.runnerOf(dockerID); r != nil {
		r.wake()
	}
}

// readFresh reads a prefix from the leader, retrying until it succeeds or ctx is done.
func (a *Agent) readFresh(ctx context.Context, prefix string) ([]store.Pair, error) {
	for {
		pairs, _, err := a.cfg.Store.Range(ctx, prefix, true)
		if err == nil {
			return pairs, nil
		}
		a.log.Debug("cannot read tasks from the leader", "err", err)
		if !wait.Sleep(ctx, readRetry) {
			return nil, ctx.Err()
		}
	}
}

// sweep removes the containers and files of tasks that were deleted while the daemon was down. It reads from the
// leader, because the local replica may merely be behind.
func (a *Agent) sweep(ctx context.Context, found map[string]container.Summary) {
	withFiles := a.cfg.Files.List()
	tasks, err := object.Tasks(ctx, a.cfg.Store, store.ReadFromLeader)
	for ; err != nil; tasks, err = object.Tasks(ctx, a.cfg.Store, store.ReadFromLeader) {
		if !wait.Sleep(ctx, readRetry) {
			return
		}
	}

	known := map[string]bool{} // files go by a task's ID, and containers by its DockerID
	for _, t := range object.DockerTasks(tasks...) {
		known[t.ID], known[t.DockerID()] = true, true
	}

	maps.DeleteFunc(found, func(task string, _ container.Summary) bool { return known[task] })
	for _, task := range slices.Sorted(maps.Keys(found)) {
		a.log.Info("remove the container of a deleted task", "task", task, "container", found[task].ID)
		a.wg.Go(func() { a.remove(ctx, task, found[task].ID, false) })
	}

	for _, task := range slices.DeleteFunc(withFiles, func(task string) bool { return known[task] || found[task].ID != "" }) {
		a.removeFiles(task)
	}
}

// removeFiles removes a task's secrets and configs.
func (a *Agent) removeFiles(task string) {
	if err := a.cfg.Files.Remove(task); err != nil {
		a.log.Error("remove a task's secrets and configs", "task", task, "err", err)
	}
}
