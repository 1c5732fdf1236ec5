// Package limits brings a stack's limits from its policy to the hosts, and judges whether new limits can be enforced.
//
// On each host, all containers of a stack run below one cgroup, which package engine gives the limits at each start. Host.Follow does so
// whenever a policy changes. The calls only let minictl stack limit ask beforehand, and learn the outcome.
package limits

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

var (
	// CallInspect changes nothing.
	CallInspect = rpc.Call[Request, HostState]{Name: "stack/inspect-limits", Callers: rpc.Managers, Idempotent: true}
	// CallApply returns once the limits, which must be in the store, are in force on a host.
	CallApply = rpc.Call[Request, HostState]{Name: "stack/apply-limits", Callers: rpc.Managers, Idempotent: true}
)

const (
	// arrivalTimeout bounds the wait for new limits to reach a host's copy of the store.
	arrivalTimeout = 10 * time.Second
	retryPause     = 10 * time.Second
)

// Request names a stack and its new limits.
type Request struct {
	Stack  string          `json:"stack"`
	Limits api.StackLimits `json:"limits"`
}

// HostState is what a stack's limits meet on one host.
type HostState struct {
	// Memory, in bytes, and Pids are in use in the stack's cgroup.
	Memory int64 `json:"memory,omitempty"`
	Pids   int64 `json:"pids,omitempty"`
	// Unsupported has the flags of the limits that the kernel cannot enforce. It is empty if nothing of the stack runs on the host.
	Unsupported []string `json:"unsupported,omitempty"`
	// Outside are the stack's containers that run in another cgroup.
	Outside []Container `json:"outside,omitempty"`
}

// Container is a container of a stack.
type Container struct {
	Name         string `json:"name"`
	Service      string `json:"service,omitempty"` // the name, if the container is a replica
	HasOwnParent bool   `json:"hasOwnParent,omitempty"`
}

// Cgroups is the part of the engine that keeps the stacks' cgroups.
type Cgroups interface {
	Stacks() []string
	InspectStackCgroup(stack string, wanted api.StackLimits) HostState
	ApplyStackLimits(ctx context.Context, stack string) error
}

// Host keeps the limits of this host's stacks in force.
type Host struct {
	Log     *slog.Logger
	Store   store.Store
	Cgroups Cgroups
}

// Handlers returns the handlers of the calls.
func (h Host) Handlers() rpc.Handlers {
	return rpc.Handlers{CallInspect.Handle(h.inspect), CallApply.Handle(h.apply)}
}

func (h Host) inspect(_ context.Context, req Request) (HostState, error) {
	return h.Cgroups.InspectStackCgroup(req.Stack, req.Limits), nil
}

func (h Host) apply(ctx context.Context, req Request) (HostState, error) {
	if err := h.awaitLimits(ctx, req); err != nil {
		return HostState{}, err
	}
	if err := h.Cgroups.ApplyStackLimits(ctx, req.Stack); err != nil {
		return HostState{}, err
	}
	return h.inspect(ctx, req)
}

func (h Host) awaitLimits(ctx context.Context, req Request) error {
	ctx, cancel := context.WithTimeout(ctx, arrivalTimeout)
	defer cancel()
	for {
		if stored, err := object.LocalPolicy(ctx, h.Store, req.Stack); err == nil && stored.Limits == req.Limits {
			return nil
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return apierror.Unavailable("the limits have not arrived, or were changed again")
		}
	}
}

// Follow applies the limits of all stacks at once and after each change, until ctx ends. So a host that has missed a change catches up.
func (h Host) Follow(ctx context.Context) error {
	return leadership.Follow(ctx, h.Store, []string{object.KeyPolicy}, func() time.Duration {
		var errs []error
		for _, stack := range h.Cgroups.Stacks() {
			errs = append(errs, h.Cgroups.ApplyStackLimits(ctx, stack))
		}
		if err := errors.Join(errs...); err != nil {
			h.Log.Warn("cannot apply a stack's limits; will retry", "err", err)
			return retryPause
		}
		return 0
	})
}
