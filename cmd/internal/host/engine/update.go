package engine

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/oci"
)

// Editor changes an existing container's name, limits, restart policy and links.
type Editor struct {
	log        *slog.Logger
	host       oci.Host
	events     *eventlog.Feed
	containers *inventory.Inventory
	names      *discovery.Names
	endpoints  *endpoints.Endpoints
	stacks     *StackCgroups
}

func newEditor(cfg Config, stacks *StackCgroups) *Editor {
	return &Editor{
		log:        cfg.Log,
		host:       cfg.Host,
		events:     cfg.Events,
		containers: cfg.Containers,
		names:      cfg.Names,
		endpoints:  cfg.Endpoints,
		stacks:     stacks,
	}
}

// ContainerUpdate changes the limits and the restart policy of a container, at once if it runs. All or nothing.
func (e *Editor) ContainerUpdate(
	ctx context.Context, ref string, u mobycontainer.UpdateConfig,
) (mobycontainer.UpdateResponse, error) {
	resp := mobycontainer.UpdateResponse{Warnings: []string{}}
	c, err := e.containers.Find(ref)
	if err != nil {
		return resp, err
	}
	if err := e.checkUpdate(&u); err != nil {
		return resp, err
	}
	resp.Warnings = append(resp.Warnings, oci.DropMissing(&u.Resources, e.host)...)

	c.Op.Lock()
	defer c.Op.Unlock()

	if c.Removed() {
		return resp, apierror.NoSuchContainer(ref)
	}

	// A copy: readers of the old one must not see it change.
	h := *c.Spec().HostConfig
	if h.Resources, err = container.UpdateResources(h.Resources, u.Resources); err != nil {
		return resp, err
	}

	if err := checkCPUs(&h.Resources); err != nil {
		return resp, err
	}

	if u.RestartPolicy.Name != "" {
		if h.AutoRemove && !u.RestartPolicy.IsNone() {
			return resp, apierror.Conflict("Restart policy cannot be updated because AutoRemove is enabled for the container")
		}
		h.RestartPolicy = u.RestartPolicy
	}

	if task, err := c.LiveTask(ref); err == nil {
		if err := e.applyLimits(ctx, c, task, &h); err != nil {
			return resp, err
		}
	}

	c.EditSpec(func(s *container.Spec) { s.HostConfig = &h })

	c.Checkpoint()
	publishEvent(e.events, c, events.ActionUpdate)
	return resp, nil
}

// applyLimits changes a running container's limits, and restores the old ones if the kernel refuses any.
func (e *Editor) applyLimits(
	ctx context.Context, c *inventory.Container, task *ctrd.Task, h *mobycontainer.HostConfig,
) error {
	spec := c.Spec()
	old := e.stacks.forUpdate(ctx, &spec, spec.HostConfig)
	h = e.stacks.forUpdate(ctx, &spec, h)
	if err := task.Update(ctx, oci.UpdatedResources(h, e.host)); err != nil {
		if uerr := task.Update(context.WithoutCancel(ctx), oci.UpdatedResources(old, e.host)); uerr != nil {
			e.log.Error("give a container its old limits again", "container", c.ID, "err", uerr)
		}
		return fmt.Errorf("cannot update container %s: %w", c.ID, err)
	}
	return nil
}

// checkUpdate refuses by name what can't be changed.
func (e *Editor) checkUpdate(u *mobycontainer.UpdateConfig) error {
	if fixed := container.FixedResources(&u.Resources); len(fixed) > 0 {
		return apierror.Unsupported("minictl does not support changing %s; make a new container instead", strings.Join(fixed, ", "))
	}
	if err := oci.ValidateHost(&mobycontainer.HostConfig{Resources: u.Resources}, e.host); err != nil {
		return err
	}
	if u.RestartPolicy.Name == "" {
		return nil
	}
	if err := mobycontainer.ValidateRestartPolicy(u.RestartPolicy); err != nil {
		return apierror.Invalid("%v", err)
	}
	return nil
}

// checkCPUs refuses limits that this machine's processors can't meet, in docker's words.
func checkCPUs(r *mobycontainer.Resources) error {
	n := runtime.NumCPU()
	if r.NanoCPUs < 0 || r.NanoCPUs > int64(n)*1e9 {
		return apierror.Invalid("range of CPUs is from 0.01 to %d.00, as there are only %d CPUs available", n, n)
	}

	have := onlineCPUs()
	want, err := parseCPUList(r.CpusetCpus)
	if err != nil {
		return apierror.Invalid("Invalid value %s for cpuset cpus", r.CpusetCpus)
	}

	for _, c := range want {
		if have != nil && !slices.Contains(have, c) {
			return apierror.Invalid("Requested CPUs are not available - requested %s, available: %s", r.CpusetCpus, showCPUs(have))
		}
	}

	if _, err := parseCPUList(r.CpusetMems); err != nil {
		return apierror.Invalid("Invalid value %s for cpuset mems", r.CpusetMems)
	}
	return nil
}

// onlineCPUs returns the numbers of the online processors, or nil if they are unknown.
func onlineCPUs() []int {
	b, err := os.ReadFile("/sys/devices/system/cpu/online")
	if err != nil {
		return nil
	}
	list, err := parseCPUList(string(b))
	if err != nil {
		return nil
	}
	return list
}

func showCPUs(list []int) string {
	out := make([]string, len(list))
	for i, c := range list {
		out[i] = strconv.Itoa(c)
	}
	return strings.Join(out, ",")
}

// maxCPU bounds the numbers in a list, and with them the memory that a request can allocate.
const maxCPU = 8192

// parseCPUList reads the kernel's list format, such as "0-3,7" (cpuset(7)).
func parseCPUList(text string) ([]int, error) {
	var out []int
	if text = strings.TrimSpace(text); text == "" {
		return nil, nil
	}

	for part := range strings.SplitSeq(text, ",") {
		a, b, ranged := strings.Cut(part, "-")
		first, err := strconv.Atoi(a)
		if err != nil {
			return nil, err
		}

		last := first
		if ranged {
			if last, err = strconv.Atoi(b); err != nil {
				return nil, err
			}
		}
		if first < 0 || last < first || last > maxCPU {
			return nil, fmt.Errorf("%q is not a range of CPUs", part)
		}

		for c := first; c <= last; c++ {
			out = append(out, c)
		}
	}
	return out, nil
}
