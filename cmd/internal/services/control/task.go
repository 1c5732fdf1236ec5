package control

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// upToDate is the filter by which docker's client waits for an update.
const upToDate = "_up-to-date"

// TaskList are the tasks that pass the filters. Services and nodes in these are found as everywhere.
func (c *Control) TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error) {
	if err := f.Only("name", "id", "label", "service", "node", "desired-state", upToDate, "runtime"); err != nil {
		return nil, err
	}

	services, err := serviceKind.all(ctx, c, false)
	if err != nil {
		return nil, err
	}

	wish, err := c.taskWish(ctx, f, services)
	if err != nil {
		return nil, err
	}

	tasks, err := taskKind.all(ctx, c, false)
	if err != nil {
		return nil, err
	}

	around, err := c.around(ctx, tasks)
	if err != nil {
		return nil, err
	}

	out := []swarm.Task{}
	for _, t := range tasks {
		if wish.fits(t) {
			out = append(out, around.view(t))
		}
	}
	slices.SortFunc(out, func(a, b swarm.Task) int { return strings.Compare(a.ID, b.ID) })
	return out, nil
}

// TaskInspect is one task, by its ID, its container's name or the beginning of the ID.
func (c *Control) TaskInspect(ctx context.Context, ref string) (swarm.Task, error) {
	tasks, err := taskKind.all(ctx, c, false)
	if err != nil {
		return swarm.Task{}, err
	}
	t, err := taskKind.among(tasks, ref)
	if err != nil {
		return swarm.Task{}, err
	}
	around, err := c.around(ctx, tasks)
	return around.view(t), err
}

// taskWish is what tasks are asked for.
type taskWish struct {
	api.Filters
	services, nodes []string                   // IDs; nil: any
	current         map[string]*object.Service // only tasks of these services' present specs; nil: all tasks
}

func (c *Control) taskWish(ctx context.Context, f api.Filters, services []*object.Service) (taskWish, error) {
	w := taskWish{Filters: f}
	for ref := range f["service"] {
		s, err := serviceKind.among(services, ref)
		if err != nil {
			return w, err
		}
		w.services = append(w.services, s.ID)
	}

	for ref := range f["node"] {
		n, err := c.Cluster.NodeInspect(ctx, ref)
		if err != nil {
			return w, err
		}
		w.nodes = append(w.nodes, n.ID)
	}

	for state := range f["desired-state"] {
		if state != "" && object.Rank(swarm.TaskState(strings.ToLower(state))) < 0 {
			return w, unclassed("Invalid desired-state filter: '%s'", state)
		}
	}

	if len(f[upToDate]) > 0 {
		w.current = map[string]*object.Service{}
		for _, s := range services {
			w.current[s.ID] = s
		}
	}
	return w, nil
}

func (w taskWish) fits(t *object.Task) bool {
	return w.Begins("name", t.ContainerName()) && w.Begins("id", t.ID) && labelled(w.Filters, t.Labels) &&
		w.Any("runtime", func(v string) bool { return v == "" || v == string(swarm.RuntimeContainer) }) &&
		w.Any("desired-state", func(v string) bool { return strings.EqualFold(v, string(t.Desired)) }) &&
		(w.services == nil || slices.Contains(w.services, t.Service)) &&
		(w.nodes == nil || slices.Contains(w.nodes, t.Host())) &&
		(w.current == nil || isCurrent(t, w.current[t.Service]))
}

// isCurrent tells whether a task need not be replaced for the service's present spec. Where it may run does not count: the
// leader replaces it if its host is unfit.
func isCurrent(t *object.Task, s *object.Service) bool {
	if s == nil {
		return false
	}
	if t.Version == s.Version {
		return true
	}
	spec := t.Spec
	spec.Placement = s.Spec.TaskTemplate.Placement
	wanted := swarm.EndpointSpec{Mode: swarm.ResolutionModeVIP}
	if s.Spec.EndpointSpec != nil {
		wanted = *s.Spec.EndpointSpec
	}
	return alike(spec, s.Spec.TaskTemplate) && alike(t.Endpoint.Spec, wanted)
}

// Docker's messages before a host has said anything.
const (
	messagePending  = "pending task scheduling"
	messageAssigned = "scheduler assigned task to node"
)

// surroundings are what docker shows with a task and is not the task's.
type surroundings struct {
	networks map[string]swarm.Network // by ID
	closed   map[string]string        // see closedPorts
}

func (c *Control) around(ctx context.Context, tasks []*object.Task) (s surroundings, err error) {
	if s.networks, err = c.networksByID(ctx); err == nil {
		s.closed, err = c.closedPorts(ctx, tasks)
	}
	return s, err
}

// view is the task in docker's form.
func (s surroundings) view(t *object.Task) swarm.Task {
	st := t.Status
	v := swarm.Task{
		ID: t.ID, Annotations: swarm.Annotations{Labels: map[string]string{}},
		Meta: swarm.Meta{Version: swarm.Version{Index: uint64(max(t.Rev, st.Rev))}, CreatedAt: t.Created, UpdatedAt: latest(t.Created, st.Time)},
		Spec: t.Spec, ServiceID: t.Service, Slot: t.Slot, NodeID: t.Host(), DesiredState: t.Desired, JobIteration: t.Iteration,
		Status: swarm.TaskStatus{
			Timestamp: latest(t.Created, st.Time), State: t.State(), Message: st.Message, Err: cmp.Or(st.Err, t.Why, t.Waiting, s.closed[t.ID]),
			PortStatus: swarm.PortStatus{Ports: st.Ports},
		},
	}

	if st.State == "" {
		v.Status.Message = messageAssigned
		if t.Node == "" {
			v.Status.Message = messagePending
		}
	}
	if st.Container != "" {
		v.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: st.Container, PID: st.PID, ExitCode: st.ExitCode}
	}

	for _, a := range st.Networks {
		n, known := s.networks[a.Network]
		if !known {
			n.ID = a.Network
		}
		at := swarm.NetworkAttachment{Network: n}
		for _, text := range a.Addresses {
			if p, err := netip.ParsePrefix(text); err == nil { // clients cannot read a list that holds anything else
				at.Addresses = append(at.Addresses, p)
			}
		}
		v.NetworksAttachments = append(v.NetworksAttachments, at)
	}
	return v
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (c *Control) networksByID(ctx context.Context) (map[string]swarm.Network, error) {
	out := map[string]swarm.Network{}
	err := c.Cluster.ServiceNetworks(ctx, func(all []Network) error {
		for _, n := range all {
			out[n.ID] = n.Network
		}
		return nil
	})
	return out, err
}
