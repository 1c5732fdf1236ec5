package control

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// upToDate is the filter by which docker's client waits for an update.
const upToDate = "_up-to-date"

// TaskList lists the tasks that match f. The service and node filters accept an ID, a name or an ID prefix.
func (c Reporter) TaskList(ctx context.Context, f api.Filters) ([]swarm.Task, error) {
	if err := f.Only("name", "id", "label", "service", "node", "desired-state", upToDate, "runtime"); err != nil {
		return nil, err
	}

	services, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return nil, err
	}

	filter, err := newTaskFilter(ctx, c.Cluster, f, services)
	if err != nil {
		return nil, err
	}

	tasks, details, err := c.currentTasks(ctx)
	if err != nil {
		return nil, err
	}

	out := []swarm.Task{}
	for _, t := range object.DockerTasks(tasks...) {
		if t := details.observed(t); filter.fits(t) {
			out = append(out, details.view(t))
		}
	}
	slices.SortFunc(out, func(a, b swarm.Task) int { return strings.Compare(a.ID, b.ID) })
	return out, nil
}

// catchUp is how long a list of tasks waits for the leader.
const catchUp = time.Second

// currentTasks reads the local replica, or asks the leader if that lags behind the routes. Otherwise a proxy that polls during
// an update could see a replica gone and its successor not yet there, and have no server until its next poll.
func (c Reporter) currentTasks(ctx context.Context) ([]*object.Task, taskDetails, error) {
	tasks, err := taskKind.all(ctx, c.records(), false)
	if err != nil {
		return nil, taskDetails{}, err
	}

	details, err := c.details(ctx, tasks)
	if err != nil || !slices.ContainsFunc(tasks, details.facts.IsStale) {
		return tasks, details, err
	}

	brief, cancel := context.WithTimeout(ctx, catchUp)
	defer cancel()
	if fresh, err := taskKind.all(brief, c.records(), true); err == nil {
		tasks = fresh
	}

	details, err = c.details(ctx, tasks)
	return tasks, details, err
}

// TaskInspect returns a task by ID, container name or ID prefix.
func (c Reporter) TaskInspect(ctx context.Context, ref string) (swarm.Task, error) {
	tasks, err := taskKind.all(ctx, c.records(), false)
	if err != nil {
		return swarm.Task{}, err
	}
	t, err := taskKind.among(object.DockerTasks(tasks...), ref)
	if err != nil {
		return swarm.Task{}, err
	}
	details, err := c.details(ctx, tasks)
	return details.view(details.observed(t)), err
}

// taskFilter is a filter set with its service and node references resolved.
type taskFilter struct {
	api.Filters
	services, nodes []string                   // IDs; nil: any
	current         map[string]*object.Service // if set, only tasks that match these services' current specs
}

func newTaskFilter(ctx context.Context, cluster Cluster, f api.Filters, services []*object.Service) (taskFilter, error) {
	w := taskFilter{Filters: f}
	for ref := range f["service"] {
		s, err := serviceKind.among(services, ref)
		if err != nil {
			return w, err
		}
		w.services = append(w.services, s.ID)
	}

	for ref := range f["node"] {
		n, err := cluster.NodeInspect(ctx, ref)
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

func (w taskFilter) fits(t *object.Task) bool {
	return w.Begins("name", t.ContainerName()) && w.Begins("id", t.DockerID()) && labelled(w.Filters, t.Labels) &&
		w.Any("runtime", func(v string) bool { return v == "" || v == string(swarm.RuntimeContainer) }) &&
		w.Any("desired-state", func(v string) bool { return strings.EqualFold(v, string(t.Desired)) }) &&
		(w.services == nil || slices.Contains(w.services, t.Service)) &&
		(w.nodes == nil || slices.Contains(w.nodes, t.Host())) &&
		(w.current == nil || isCurrent(t, w.current[t.Service]))
}

// isCurrent reports whether a task matches its service's current spec. It ignores placement, since the leader replaces
// a task whose host no longer qualifies.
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
	return sameJSON(spec, s.Spec.TaskTemplate) && sameJSON(t.Endpoint.Spec, wanted)
}

// Docker's messages for a task whose host has not reported yet.
const (
	messagePending  = "pending task scheduling"
	messageAssigned = "scheduler assigned task to node"
)

// taskDetails holds the data that the API shows with a task but that is stored elsewhere.
type taskDetails struct {
	networks map[string]swarm.Network // by ID
	closed   map[string]string        // see closedPorts
	facts    servicestatus.Facts
}

func (c Reporter) details(ctx context.Context, tasks []*object.Task) (s taskDetails, err error) {
	if s.networks, err = networksByID(ctx, c.Cluster); err != nil {
		return s, err
	}
	if s.closed, err = c.records().closedPorts(ctx, tasks); err != nil {
		return s, err
	}

	s.facts, err = c.facts(ctx)
	return s, err
}

// observed returns a task as clients must see it. Proxies such as Traefik send requests to every task that is running and
// desired to be. So one that is out of service shows as desired shutdown, like a dead host's in Swarm, although the leader
// keeps it in case it returns.
func (s taskDetails) observed(stored *object.Task) *object.Task {
	t := *stored
	if s.facts.Serves(stored) {
		t.Status.State = swarm.TaskStateRunning
	}

	if why := s.facts.Outage(stored); why != "" {
		t.Status.Err = why
		if t.Wanted() {
			t.Desired = swarm.TaskStateShutdown
		}
	}
	return &t
}

// view converts one of object.DockerTasks to its API form.
func (s taskDetails) view(t *object.Task) swarm.Task {
	st := t.Status
	v := swarm.Task{
		ID: t.DockerID(), Annotations: swarm.Annotations{Labels: map[string]string{}},
		Meta: swarm.Meta{
			Version:   swarm.Version{Index: uint64(max(t.Rev, st.Rev))},
			CreatedAt: t.Created,
			UpdatedAt: latest(t.Created, st.Time),
		},
		Spec: shownTask(t.Spec), ServiceID: t.Service, Slot: t.Slot, NodeID: t.Host(), DesiredState: t.Desired, JobIteration: t.Iteration,
		Status: swarm.TaskStatus{
			Timestamp:  latest(t.Created, st.Time),
			State:      t.State(),
			Message:    st.Message,
			Err:        cmp.Or(st.Err, t.Why, t.Waiting, s.closed[t.ID]),
			PortStatus: swarm.PortStatus{Ports: st.Ports},
		},
	}

	life := t.Life()
	if life.Rules.KeepsContainer {
		v.Labels[api.LabelLasting] = "true"
	}
	if st.State == "" {
		v.Status.Message = messageAssigned
		if t.Node == "" {
			v.Status.Message = messagePending
		}
	}
	outlivesExits := st.Run > st.Renewal.Run || (life.Rules.KeepsContainer && st.Container != "")
	if last, _ := life.LastExit(); st.ExitCount > 0 && outlivesExits {
		exits := api.TaskExits{Count: st.ExitCount, Time: last.End, Code: last.ExitCode, Err: last.Err()}
		exits.OutOfMemory = last.Cause == replica.OutOfMemory
		exits.Removed = last.Cause == replica.Removed
		v.Labels[api.LabelExits] = exits.Label()
	}
	if st.Container != "" {
		v.Status.ContainerStatus = &swarm.ContainerStatus{ContainerID: st.Container, PID: st.PID, ExitCode: st.ExitCode}
	}

	if on := t.Spec.Networks; len(on) == 0 || len(on) == 1 && on[0].Target == network.NetworkBridge {
		return v // its address on the default bridge would lead to another container on every other host
	}
	for _, a := range st.Networks {
		n, known := s.networks[a.Network]
		if !known {
			n.ID = a.Network
		}
		v.NetworksAttachments = append(v.NetworksAttachments, swarm.NetworkAttachment{Network: n, Addresses: s.facts.Addresses(t, a)})
	}
	return v
}

func latest(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func networksByID(ctx context.Context, cluster Cluster) (map[string]swarm.Network, error) {
	out := map[string]swarm.Network{}
	err := cluster.ServiceNetworks(ctx, func(all []object.Network) error {
		for _, n := range all {
			out[n.ID] = n.Network
		}
		return nil
	})
	return out, err
}
