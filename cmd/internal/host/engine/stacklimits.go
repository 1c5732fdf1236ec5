package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"sync"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/prometheus/procfs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/limits"
	"github.com/minictl/minictl/runtime/cgroup"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/oci"
)

const cgroupRoot = "/sys/fs/cgroup"

// StackCgroups puts the containers of each stack below one cgroup, and gives that the stack's limits. The OCI runtime creates the cgroup
// with the first container, and package ctrd removes it with the last.
type StackCgroups struct {
	host       oci.Host
	defaults   func() container.Defaults
	containers *inventory.Inventory
	readLimits func(ctx context.Context, stack string) (api.StackLimits, error)
	isSettled  func() bool

	// locks has a *sync.Mutex for each stack. It is held from reading the stack's limits until they are written, so that older limits
	// cannot overwrite newer ones. Lowering a limit takes time, for which other stacks must not wait.
	locks sync.Map
}

func newStackCgroups(cfg Config) *StackCgroups {
	return &StackCgroups{
		host: cfg.Host, defaults: cfg.Defaults, containers: cfg.Containers, readLimits: cfg.StackLimits, isSettled: cfg.IsSettled,
	}
}

// stackOf returns the name of a container's stack, or "". Anybody can set the label, and a cgroup's name has a maximum length.
func stackOf(s *container.Spec) string {
	if stack := s.Config.Labels[api.LabelStack]; len(stack) <= api.MaxStackName {
		return stack
	}
	return ""
}

func (sc *StackCgroups) pathOf(stack string) string {
	return cgroup.StackPath(cmp.Or(sc.defaults().CgroupParent, sc.host.CgroupParent), stack)
}

func (sc *StackCgroups) hasOwnParent(h *mobycontainer.HostConfig) bool {
	return h.CgroupParent != "" && h.CgroupParent != sc.defaults().CgroupParent
}

// place returns the settings with which a container starts, and the stack in whose cgroup they put it, if any.
func (sc *StackCgroups) place(ctx context.Context, s *container.Spec) (h *mobycontainer.HostConfig, stack string, err error) {
	if stack = stackOf(s); stack == "" {
		return s.HostConfig, "", nil
	}
	wanted, _ := sc.readLimits(ctx, stack) // enforceAtStart warns of a damaged policy
	if lacking := sc.unsupported(wanted); len(lacking) > 0 {
		return nil, "", apierror.Unsupported("%s", limits.Unsupported(stack, "this host", lacking[0]))
	}

	// The cleanup of the previous release, to which an upgrade may still go back, would not find the container.
	mayStayOutside := sc.hasOwnParent(s.HostConfig) || !sc.isSettled()
	if mayStayOutside && !wanted.IsSet() {
		return s.HostConfig, "", nil
	}

	placed := *sc.withinCPULimit(s.HostConfig, cgroup.Limits(wanted))
	placed.CgroupParent = sc.pathOf(stack)
	return &placed, stack, nil
}

// withinCPULimit returns settings whose CPU quota does not exceed the stack's, which cgroup v1 would refuse. Older versions of crun
// cannot write "no quota" there.
func (sc *StackCgroups) withinCPULimit(h *mobycontainer.HostConfig, l cgroup.Limits) *mobycontainer.HostConfig {
	if sc.host.CgroupV2 || !oci.CPUQuota(h).Exceeds(l) {
		return h
	}
	lowered := *h
	if h.NanoCPUs > 0 {
		lowered.NanoCPUs = l.NanoCPUs
	} else {
		lowered.CPUQuota = oci.CPUQuota(h).Within(l).Time
	}
	return &lowered
}

// forUpdate is withinCPULimit for a container that runs.
func (sc *StackCgroups) forUpdate(ctx context.Context, s *container.Spec, h *mobycontainer.HostConfig) *mobycontainer.HostConfig {
	stack := stackOf(s)
	if stack == "" {
		return h
	}
	wanted, _ := sc.readLimits(ctx, stack) // without them, the kernel refuses a quota that is too high
	return sc.withinCPULimit(h, cgroup.Limits(wanted))
}

// unsupported returns the flags of stack limit whose limits the kernel cannot enforce.
func (sc *StackCgroups) unsupported(l api.StackLimits) (flags []string) {
	if l.Memory > 0 && (!sc.host.Supports(oci.FlagMemory) || !sc.host.Supports(oci.FlagMemorySwap) && hasSwap()) {
		flags = append(flags, "--memory")
	}
	if l.NanoCPUs > 0 && !sc.host.Supports(oci.FlagCPUs) {
		flags = append(flags, "--cpus")
	}
	if l.Pids > 0 && !sc.host.Supports(oci.FlagPidsLimit) {
		flags = append(flags, "--pids")
	}
	return flags
}

func hasSwap() bool {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return false
	}
	swaps, _ := proc.Swaps() // a kernel without swap lacks the file
	return len(swaps) > 0
}

// enforce gives a stack's cgroup the stack's present limits. It fails with fs.ErrNotExist if there are limits, but no cgroup.
func (sc *StackCgroups) enforce(ctx context.Context, stack string) error {
	stored, _ := sc.locks.LoadOrStore(stack, new(sync.Mutex))
	lock, _ := stored.(*sync.Mutex)
	lock.Lock()
	defer lock.Unlock()

	wanted, err := sc.readLimits(ctx, stack)
	if err != nil {
		return fmt.Errorf("read the limits of stack %s: %w", stack, err)
	}
	quotas := map[string]cgroup.Quota{}
	for _, c := range sc.containersOf(stack) {
		if quota := oci.CPUQuota(c.Spec().HostConfig); quota.Time > 0 {
			quotas[c.ID] = quota
		}
	}
	if err := cgroup.GroupAt(cgroupRoot, sc.pathOf(stack)).SetLimits(cgroup.Limits(wanted), quotas); err != nil {
		return fmt.Errorf("apply the limits of stack %s: %w", stack, err)
	}
	return nil
}

// enforceAtStart is enforce for a container whose program is about to start. It fails only if the stack is known to have limits, so that
// neither a damaged policy nor another container's cgroup keeps a stack without limits down.
func (sc *StackCgroups) enforceAtStart(ctx context.Context, stack string) (warnings []string, err error) {
	if err = sc.enforce(ctx, stack); err == nil {
		return nil, nil
	}
	if wanted, _ := sc.readLimits(ctx, stack); wanted.IsSet() { // err has the error of the read
		return nil, err
	}
	return []string{"cannot " + err.Error()}, nil
}

// ApplyStackLimits gives the containers of a stack the limits in this host's copy of the store.
func (sc *StackCgroups) ApplyStackLimits(ctx context.Context, stack string) error {
	err := sc.enforce(ctx, stack)
	isInside := func(c *inventory.Container) bool {
		task := c.Task()
		return task != nil && path.Dir(task.Cgroup()) == sc.pathOf(stack)
	}
	if errors.Is(err, fs.ErrNotExist) && !slices.ContainsFunc(sc.containersOf(stack), isInside) {
		return nil // the next container to start applies them
	}
	return err
}

func (sc *StackCgroups) containersOf(stack string) []*inventory.Container {
	return slices.DeleteFunc(sc.containers.All(), func(c *inventory.Container) bool { return stackOf(new(c.Spec())) != stack })
}

// Stacks returns the names of the stacks that have containers on this host.
func (sc *StackCgroups) Stacks() (stacks []string) {
	for _, c := range sc.containers.All() {
		if stack := stackOf(new(c.Spec())); stack != "" && !slices.Contains(stacks, stack) {
			stacks = append(stacks, stack)
		}
	}
	return stacks
}

// LimitedMemory returns the bytes that each stack with a memory limit uses on this host.
func (sc *StackCgroups) LimitedMemory() map[string]int64 {
	inUse := map[string]int64{}
	for _, stack := range sc.Stacks() {
		if group := cgroup.GroupAt(cgroupRoot, sc.pathOf(stack)); group.MemoryLimit() > 0 {
			inUse[stack] = group.Memory()
		}
	}
	return inUse
}

// RoomShare returns the share of the host's free memory, or of what its stack's limits leave, that another container like a running one
// would take. The scarcest of them counts.
func (sc *StackCgroups) RoomShare(containerID string, freeMemory int64) float64 {
	c, err := sc.containers.Find(containerID)
	if err != nil {
		return 0
	}
	task := c.Task()
	if task == nil || !path.IsAbs(task.Cgroup()) {
		return 0
	}

	own, stack := cgroup.GroupAt(cgroupRoot, task.Cgroup()), cgroup.GroupAt(cgroupRoot, sc.pathOf(stackOf(new(c.Spec()))))
	if limit := stack.MemoryLimit(); limit > 0 {
		freeMemory = min(freeMemory, limit-stack.Memory())
	}
	share := float64(own.Memory()) / float64(max(freeMemory, 1))
	if limit := stack.PidsLimit(); limit > 0 {
		share = max(share, float64(own.Pids())/float64(max(limit-stack.Pids(), 1)))
	}
	return share
}

// InspectStackCgroup says what some limits would meet on this host.
func (sc *StackCgroups) InspectStackCgroup(stack string, wanted api.StackLimits) limits.HostState {
	group := cgroup.GroupAt(cgroupRoot, sc.pathOf(stack))
	state := limits.HostState{Memory: group.Memory(), Pids: group.Pids()}

	for _, c := range sc.containersOf(stack) {
		task, spec := c.Task(), c.Spec()
		if task == nil {
			continue
		}
		state.Unsupported = sc.unsupported(wanted)
		if path.Dir(task.Cgroup()) != sc.pathOf(stack) {
			state.Outside = append(state.Outside, limits.Container{
				Name: spec.Name, Service: spec.Config.Labels[object.LabelServiceName], HasOwnParent: sc.hasOwnParent(spec.HostConfig),
			})
		}
	}
	return state
}
