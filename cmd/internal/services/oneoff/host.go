package oneoff

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/agent"
	"github.com/minictl/minictl/cmd/internal/services/files"
)

// Containers is the part of the engine that one-offs need.
type Containers interface {
	ContainerCreate(ctx context.Context, name string, o api.CreateOptions, req container.CreateRequest) (container.CreateResponse, error)
	ContainerList(ctx context.Context, opts api.ListOptions) ([]container.Summary, error)
	ContainerInspect(ctx context.Context, ref string, size bool) (container.InspectResponse, error)
	ContainerStop(ctx context.Context, ref string, signal string, timeout *int) error
	ContainerRemove(ctx context.Context, ref string, force, volumes bool) error
	FollowEvents(ctx context.Context, f api.Filters) <-chan events.Message
}

// Host creates the one-offs that managers send, and clears up after them.
type Host struct {
	agent.Translator

	Log        *slog.Logger
	Containers Containers
	Volumes    agent.Volumes
	Files      files.Tasks // only its Images, and a Dir that is not the agent's
	Store      store.Store
	Self       func() string // this host's ID

	creating     sync.RWMutex    // read-locked while files exist without their container
	ordered      sync.Map        // the IDs of the one-offs that are being created, from before their images are fetched
	unusedGrants map[string]bool // at the last sweep, by ID
}

// Handlers returns what managers can ask.
func (h *Host) Handlers() rpc.Handlers {
	return rpc.Handlers{callCreate.Handle(h.create), callEnd.Handle(h.end)}
}

func (h *Host) create(ctx context.Context, o order) (created container.CreateResponse, err error) {
	t := o.Task
	h.ordered.Store(t.ID, nil)
	defer h.ordered.Delete(t.ID)

	if o.HasGrant {
		if err := h.awaitGrant(ctx, t.ID); err != nil {
			return created, err
		}
	}
	if err := agent.Fetch(ctx, h.Images, t.Spec.ContainerSpec.Image, func() (string, error) { return o.Auth, nil }); err != nil {
		return created, err
	}
	if err := agent.CheckVolumes(h.Volumes, t); err != nil {
		return created, err
	}

	h.creating.RLock()
	defer h.creating.RUnlock()
	defer func() {
		if err != nil {
			h.removeFiles(t.ID)
			h.dropGrant(ctx, t.ID)
		}
	}()

	if err := h.Files.Mount(ctx, t, o.Files); err != nil {
		return created, err
	}
	req, err := h.Request(ctx, t)
	if err != nil {
		return created, err
	}

	standApart(req, o.Run, t.ID)
	if err := override(req, o.Run); err != nil {
		return created, err
	}
	return h.Containers.ContainerCreate(ctx, name(o.Run, t.ID), api.CreateOptions{ShownImage: agent.ShownImage(t)}, req)
}

func (h *Host) end(ctx context.Context, id string) (struct{}, error) {
	ctx = context.WithoutCancel(ctx)                 // the grace period bounds it
	_ = h.Containers.ContainerStop(ctx, id, "", nil) // it may never have started

	err := h.Containers.ContainerRemove(ctx, id, true, true)
	if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // --rm was quicker
		err = nil
	}
	return struct{}{}, err
}

// sweepEvery is also how long a client has at least to start its container.
const sweepEvery = time.Minute

// Run removes a one-off's secrets, configs and grant with its container, until ctx ends.
func (h *Host) Run(ctx context.Context) {
	removed := h.Containers.FollowEvents(ctx, filters.Set{
		"type": {string(events.ContainerEventType): true}, "event": {string(events.ActionDestroy): true}, "label": {label: true},
	})

	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()

	for unstarted := h.sweep(ctx, nil); ; {
		select {
		case m, open := <-removed:
			if !open {
				return
			}
			h.removeFiles(m.Actor.Attributes[label])
			h.dropGrant(ctx, m.Actor.Attributes[label])
		case <-tick.C:
			unstarted = h.sweep(ctx, unstarted)
		case <-ctx.Done():
			return
		}
	}
}

// sweep is for what a daemon's end has left: files and grants without a container, and containers with --rm that nobody will start.
// It removes those of the latter that it has returned before.
func (h *Host) sweep(ctx context.Context, before map[string]bool) (unstarted map[string]bool) {
	if !h.creating.TryLock() {
		return before
	}
	withFiles := h.Files.List()
	all, err := h.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: filters.Set{"label": {label: true}}})
	h.creating.Unlock()
	if err != nil {
		return before
	}

	exists, unstarted := map[string]bool{}, map[string]bool{}
	for _, c := range all {
		exists[c.Labels[label]], unstarted[c.ID] = true, c.State == container.StateCreated
		if !before[c.ID] || !unstarted[c.ID] {
			continue
		}
		if whole, err := h.Containers.ContainerInspect(ctx, c.ID, false); err == nil && whole.HostConfig.AutoRemove {
			_ = h.Containers.ContainerRemove(ctx, c.ID, false, true) // the next sweep tries again
		}
	}

	for _, id := range withFiles {
		if !exists[id] {
			h.removeFiles(id)
		}
	}
	h.sweepGrants(ctx, exists)
	return unstarted
}

func (h *Host) removeFiles(id string) {
	if err := h.Files.Remove(id); err != nil && !errors.Is(err, errdefs.ErrInvalidArgument) { // the label may be anybody's
		h.Log.Error("remove a one-off's secrets and configs", "id", id, "err", err)
	}
}
