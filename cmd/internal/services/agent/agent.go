// Package agent runs the tasks that the cluster's leader has given to this host: it has the engine make their containers,
// and tells the cluster how they are.
//
// Each task has a runner, a goroutine that compares what the task is to be with what its container is, does the next thing
// (see next), and looks again when either changes. A runner that is new, because the daemon is, goes on with the container
// that it finds.
package agent

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/filters"
	"github.com/minictl/minictl/cmd/internal/services/files"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// askAgain is after what time the cluster is asked again when nobody has answered.
const askAgain = 500 * time.Millisecond

// Containers is the engine, as far as containers go.
type Containers interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	ContainerStart(ctx context.Context, ref string) ([]string, error)
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	Events(ctx context.Context, since, until string, f api.Filters) (<-chan events.Message, error)
}

// Images is where images come from.
type Images interface {
	ImageInspect(ctx context.Context, ref string) (image.InspectResponse, error)
	// PullFromMembers reports whether a host of the cluster gave the image.
	PullFromMembers(ctx context.Context, ref string, p api.Progress) (found bool, err error)
	ImagePull(ctx context.Context, ref, platform, registryAuth string, p api.Progress) error
}

// Balancer has all hosts of the cluster lead a service's names, addresses and ports to one more container, or to one less.
// Both return when every live host does so; missing are those that have not said that they do.
type Balancer interface {
	Serve(ctx context.Context, containerID string, t *object.Task) (missing []string, err error)
	Withdraw(ctx context.Context, containerID string) (missing []string, err error)
}

// Config is what an Agent works with.
type Config struct {
	Log        *slog.Logger
	Store      store.Store
	Node       func() string // this host's ID, which changes when it joins a cluster
	Containers Containers
	Images     Images
	Volumes    Volumes
	Balancer   Balancer
	Ports      Ports
	// Files fills in tasks' templates, and has their secrets and configs.
	Files files.Tasks
	// Led reports whether somebody decides in the cluster: while nobody does, a container that ends is started again here.
	Led func() bool
}

// Agent is this host's part in services.
type Agent struct {
	cfg      Config
	log      *slog.Logger
	reporter *reporter

	mu      sync.Mutex
	runners map[string]*runner // by task
	wg      sync.WaitGroup
}

// New returns an agent. Run it.
func New(cfg Config) *Agent {
	return &Agent{
		cfg: cfg, log: cfg.Log.With("component", "agent"), runners: map[string]*runner{}, reporter: newReporter(cfg.Store, cfg.Log),
	}
}

// Run works until ctx ends. The containers go on; the next agent takes them up.
func (a *Agent) Run(ctx context.Context) error {
	defer a.wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	news, err := a.cfg.Containers.Events(ctx, "", "", filters.Set{"type": {string(events.ContainerEventType): true}})
	if err != nil {
		return fmt.Errorf("follow containers: %w", err)
	}

	found, err := a.containers(ctx)
	if err != nil {
		return err
	}

	tasks, err := a.cfg.Store.Watch(ctx, object.PrefixTasks)
	if err != nil {
		return fmt.Errorf("follow tasks: %w", err)
	}

	a.wg.Go(func() { a.reporter.run(ctx) })
	a.wg.Go(func() { a.tellVolumes(ctx) })
	a.wg.Go(func() { a.followPorts(ctx) })

	compare := time.NewTicker(compareEvery)
	defer compare.Stop()

	view, first := object.NewView(), true
	for {
		select {
		case batch, open := <-tasks:
			if !open {
				return nil
			}
			changed, err := view.Apply(batch)
			if err != nil {
				a.log.Error("read tasks", "err", err)
			}
			a.assign(ctx, view, changed, found)
			if first {
				first = false
				leftover := maps.Clone(found) // assign goes on reading the other
				a.wg.Go(func() { a.sweep(ctx, leftover) })
			}
		case <-compare.C:
			a.reporter.compare(view.Tasks)
		case m, open := <-news:
			if !open {
				return nil
			}
			a.wake(m.Actor.Attributes[object.LabelTaskID])
		case <-ctx.Done():
			return nil
		}
	}
}

// containers are this host's containers that belong to tasks, by task.
func (a *Agent) containers(ctx context.Context) (map[string]string, error) {
	list, err := a.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"label": {object.LabelTaskID: true}}})
	if err != nil {
		return nil, fmt.Errorf("find tasks' containers: %w", err)
	}
	found := map[string]string{}
	for _, c := range list {
		found[c.Labels[object.LabelTaskID]] = c.ID
	}
	return found, nil
}

// assign gives changed tasks to their runners, and starts runners for new ones of this host.
func (a *Agent) assign(ctx context.Context, view *object.View, changed []string, found map[string]string) {
	self := a.cfg.Node()
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, id := range changed {
		t, r := view.Tasks[id], a.runners[id]
		mine := t != nil && t.Node == self
		switch {
		case r != nil && mine:
			r.set(t)
		case r != nil: // forgotten, or this host is another node now
			r.set(nil)
		case mine:
			r = newRunner(a, t, found[id])
			a.runners[id] = r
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

func (a *Agent) wake(task string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if r := a.runners[task]; r != nil {
		r.look()
	}
}

// ask reads what the cluster has decided last, however long it takes until somebody answers. The error is ctx's.
func (a *Agent) ask(ctx context.Context, prefix string) ([]store.Pair, error) {
	for {
		pairs, _, err := a.cfg.Store.Range(ctx, prefix, true)
		if err == nil {
			return pairs, nil
		}
		a.log.Debug("nobody says which tasks there are", "err", err)
		select {
		case <-time.After(askAgain):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// sweep removes the containers that were found at the start and whose tasks the cluster has forgotten meanwhile. It asks
// who decides: what this host has not heard of is not forgotten.
func (a *Agent) sweep(ctx context.Context, found map[string]string) {
	laid := a.cfg.Files.Laid()
	pairs, err := a.ask(ctx, object.KeyTask)
	if err != nil {
		return
	}

	known := map[string]bool{}
	for _, p := range pairs {
		known[p.Key[len(object.KeyTask):]] = true
	}

	maps.DeleteFunc(found, func(task, _ string) bool { return known[task] })
	for _, task := range slices.Sorted(maps.Keys(found)) {
		a.log.Info("remove the container of a forgotten task", "task", task, "container", found[task])
		if err := a.cfg.Containers.ContainerRemove(ctx, found[task], true, true); err != nil {
			a.log.Error("remove the container of a forgotten task", "task", task, "err", err)
		}
	}

	for _, task := range slices.DeleteFunc(laid, func(task string) bool { return known[task] }) {
		a.removeFiles(task)
	}
}

// removeFiles ends a task's secrets and configs.
func (a *Agent) removeFiles(task string) {
	if err := a.cfg.Files.Remove(task); err != nil {
		a.log.Error("remove a task's secrets and configs", "task", task, "err", err)
	}
}
