package inventory

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Container is one container of this host. Its methods are safe for concurrent use.
type Container struct {
	ID string
	// Op serialises life-cycle steps: create, start, the cleanup after an exit, a change of networks, removal.
	Op Lock
	// Draining is the service that the container is being withdrawn from, or nil.
	Draining atomic.Pointer[state.Service]
	// Pristine says that the container's files are known to be its image's. It is set at the creation, and is not saved.
	Pristine atomic.Bool
	Backoff  Backoff
	Monitor  Monitor
	Freeze   Freeze

	inv *Inventory

	mu       sync.Mutex // guards the rest
	spec     container.Spec
	status   state.Status
	removed  bool
	task     *ctrd.Task
	gone     chan struct{} // closed when the current run has ended and is cleaned up; nil without a run
	exited   chan struct{} // closed when the status has the current run's exit code; nil until a client attaches
	waits    []waiter
	early    []*earlyStream // clients that attached before the start
	starting *ctrd.Task     // about to run: clients attach to it directly
	began    time.Time      // just before the last run's first output; zero if an earlier daemon started it
	endBy    []time.Time    // the deadlines of the stops and kills in progress
	stopping bool           // docker stop is ending this run
	restarts int            // calls of docker restart in progress
	removals atomic.Int32   // likewise of docker rm
}

// Spec returns a shallow copy of the spec. What it points to is replaced, never changed in place.
func (c *Container) Spec() container.Spec {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.spec
}

// Status returns a copy of the status.
func (c *Container) Status() state.Status { return c.Record().Status }

// Record returns the spec and the status of one moment.
func (c *Container) Record() state.Container {
	c.mu.Lock()
	defer c.mu.Unlock()

	r := state.Container{Spec: c.spec, Status: c.status}
	r.Status.Endpoints = slices.Clone(r.Status.Endpoints) // Health and Serves are replaced, never changed in place
	return r
}

// EditSpec changes the spec in memory. change must not call the container's methods.
func (c *Container) EditSpec(change func(*container.Spec)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.spec)
}

// Edit changes the status in memory. change must not call the container's methods.
func (c *Container) Edit(change func(*state.Status)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.status)
}

// Update is Edit followed by Checkpoint.
func (c *Container) Update(change func(*state.Status)) {
	c.Edit(change)
	c.Checkpoint()
}

// Checkpoint saves a container unless it is removed. A failure is only logged: the next daemon goes by the kernel anyway.
func (c *Container) Checkpoint() { c.CheckpointAhead(func(*state.Status) {}) }

// CheckpointAhead saves a change that clients are not to see yet. The Update that makes it then has nothing to write.
func (c *Container) CheckpointAhead(change func(*state.Status)) {
	if c.Removed() {
		return
	}

	err := c.inv.cfg.State.Write(state.Containers, c.ID, func() any {
		r := c.Record()
		change(&r.Status)
		return r
	})
	if err != nil {
		c.inv.cfg.Log.Error("save container's status", "container", c.ID, "err", err)
	}
}

// Save stores the container. It is read inside the transaction, so the last of several concurrent saves has all changes.
func (c *Container) Save() error {
	return c.inv.cfg.State.Write(state.Containers, c.ID, func() any { return c.Record() })
}

// Removed reports whether the container has been removed, which can happen while a caller waits for Op.
func (c *Container) Removed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.removed
}

// MarkRemoved releases every client that waits for the container. c.Op must be held.
func (c *Container) MarkRemoved() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.removed = true
	c.failEarly(nil)
	c.answerWaits(true)
}
