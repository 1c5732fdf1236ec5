package overview

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Service is one service with its replicas.
type Service struct {
	ID, Name, Image string
	Ports           []string
	Update          string // message of an unfinished update
	Running, Wanted uint64
	Completed       uint64 // of a job
	Whole           bool
	Replicas        []Replica
}

// Replica is a task that is meant to run, or that has failed and has no successor.
type Replica struct{ Name, Host, State, Why string }

// Places returns the hosts that run replicas, each with a count if it runs several.
func (s Service) Places() []string {
	n := map[string]int{}
	for _, r := range s.Replicas {
		if r.State == string(swarm.TaskStateRunning) {
			n[r.Host]++
		}
	}
	var out []string
	for _, host := range slices.Sorted(maps.Keys(n)) {
		if n[host] > 1 {
			host = fmt.Sprintf("%s ×%d", host, n[host])
		}
		out = append(out, host)
	}
	return out
}

// shortfall describes how many replicas run, and why one is missing.
func (s Service) shortfall() string {
	why := ""
	for _, r := range s.Replicas {
		if why == "" {
			why = r.Why
		}
	}

	wanted := count(int(s.Wanted), "replica", "replicas") //nolint:gosec // a few thousand at most
	return fmt.Sprintf("Service %s has %d of %s%s", s.Name, s.Running+s.Completed, wanted, because(clip(why)))
}

// readServices returns all services, sorted by name.
func readServices(ctx context.Context, b Services, nodes []api.ClusterNodeStatus) ([]Service, error) {
	services, err := b.ServiceList(ctx, nil, true)
	if err != nil || len(services) == 0 {
		return nil, err
	}
	tasks, err := b.TaskList(ctx, nil)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(tasks, func(a, b swarm.Task) int { return b.CreatedAt.Compare(a.CreatedAt) })

	hosts := map[string]string{}
	for _, n := range nodes {
		hosts[n.ID] = n.Name
	}

	var out []Service
	for _, s := range services {
		row := describeService(s)
		row.Replicas = replicas(s, tasks, hosts)
		out = append(out, row)
	}
	slices.SortFunc(out, func(a, b Service) int { return strings.Compare(a.Name, b.Name) })
	return out, nil
}

func describeService(s swarm.Service) Service {
	row := Service{ID: s.ID, Name: s.Spec.Name}
	if c := s.Spec.TaskTemplate.ContainerSpec; c != nil {
		row.Image, _, _ = strings.Cut(c.Image, "@")
	}

	for _, p := range s.Endpoint.Ports {
		summary := container.PortSummary{PublicPort: uint16(p.PublishedPort), PrivatePort: uint16(p.TargetPort), Type: string(p.Protocol)}
		row.Ports = append(row.Ports, port(summary))
	}

	if u := s.UpdateStatus; u != nil && u.State != swarm.UpdateStateCompleted && u.State != swarm.UpdateStateRollbackCompleted {
		row.Update = u.Message
	}
	if st := s.ServiceStatus; st != nil {
		row.Running, row.Wanted, row.Completed = st.RunningTasks, st.DesiredTasks, st.CompletedTasks
	}

	row.Whole = row.Running+row.Completed >= row.Wanted
	return row
}

// replicas returns the replicas of a service. tasks must be sorted newest first.
func replicas(s swarm.Service, tasks []swarm.Task, hosts map[string]string) []Replica {
	var slots []string
	of := map[string][]swarm.Task{}
	for _, t := range tasks {
		if t.ServiceID != s.ID || t.DesiredState == swarm.TaskStateRemove {
			continue
		}
		slot := fmt.Sprintf("%s.%d", s.Spec.Name, t.Slot)
		if t.Slot == 0 { // a global service
			slot = s.Spec.Name + "." + cmp.Or(hosts[t.NodeID], short(t.NodeID))
		}
		if of[slot] == nil {
			slots = append(slots, slot)
		}
		of[slot] = append(of[slot], t)
	}
	slices.SortFunc(slots, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) })

	var rows []Replica
	for _, slot := range slots {
		rows = append(rows, inSlot(slot, of[slot], hosts)...)
	}
	return rows
}

// inSlot returns the tasks of one slot that should run, and the newest if it failed. A task that is not running and has
// no error of its own shows that of its predecessor.
func inSlot(slot string, tasks []swarm.Task, hosts map[string]string) []Replica {
	why := ""
	for _, t := range tasks {
		if why == "" && broken(t) {
			why = t.Status.Err
		}
	}

	var rows []Replica
	for i, t := range tasks {
		if !toRun(t) && (i > 0 || !broken(t)) {
			continue
		}
		row := Replica{Name: slot, Host: cmp.Or(hosts[t.NodeID], short(t.NodeID)), State: string(t.Status.State)}
		if t.Status.State != swarm.TaskStateRunning {
			row.Why = cmp.Or(t.Status.Err, why)
		}
		rows = append(rows, row)
	}
	return rows
}

// broken reports whether a task failed or was rejected.
func broken(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
}

// toRun reports whether a task should run and has not ended.
func toRun(t swarm.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed,
		swarm.TaskStateRejected, swarm.TaskStateRemove, swarm.TaskStateOrphaned:
		return false
	}
	return t.DesiredState != swarm.TaskStateShutdown
}

// short is docker's short form of an ID.
func short(id string) string {
	if len(id) > 12 {
		return id[:12]
	}
	return id
}
