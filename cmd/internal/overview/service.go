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
	Update          string // what an update that is not done says
	Running, Wanted uint64
	Completed       uint64 // of a job
	Whole           bool
	Replicas        []Replica
}

// Replica is a task that is meant to run, or that has failed and has no successor.
type Replica struct{ Name, Host, State, Why string }

// Places are the hosts of those that run, with how many if it is more than one.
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

// lack says how many replicas are missing, and why one is.
func (s Service) lack() string {
	why := ""
	for _, r := range s.Replicas {
		if why == "" {
			why = r.Why
		}
	}
	return fmt.Sprintf("Service %s has %d of %s%s", s.Name, s.Running+s.Completed, count(int(s.Wanted), "replica", "replicas"), because(clip(why))) //nolint:gosec // some thousand at most
}

// readServices are all services, by their names.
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
		row.Ports = append(row.Ports, port(container.PortSummary{PublicPort: uint16(p.PublishedPort), PrivatePort: uint16(p.TargetPort), Type: string(p.Protocol)}))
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

// replicas are a service's rows. Tasks come newest first, so the first reason of a place is the latest.
func replicas(s swarm.Service, tasks []swarm.Task, hosts map[string]string) []Replica {
	var places []string
	of := map[string][]swarm.Task{}
	for _, t := range tasks {
		if t.ServiceID != s.ID || t.DesiredState == swarm.TaskStateRemove {
			continue
		}
		place := fmt.Sprintf("%s.%d", s.Spec.Name, t.Slot)
		if t.Slot == 0 { // one on each host
			place = s.Spec.Name + "." + cmp.Or(hosts[t.NodeID], short(t.NodeID))
		}
		if of[place] == nil {
			places = append(places, place)
		}
		of[place] = append(of[place], t)
	}
	slices.SortFunc(places, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), strings.Compare(a, b)) })

	var rows []Replica
	for _, place := range places {
		rows = append(rows, atPlace(place, of[place], hosts)...)
	}
	return rows
}

// atPlace are the rows of one place: what is to run there, else what has failed last. What does not run says why, if
// need be with the words of the one before.
func atPlace(place string, tasks []swarm.Task, hosts map[string]string) []Replica {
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
		row := Replica{Name: place, Host: cmp.Or(hosts[t.NodeID], short(t.NodeID)), State: string(t.Status.State)}
		if t.Status.State != swarm.TaskStateRunning {
			row.Why = cmp.Or(t.Status.Err, why)
		}
		rows = append(rows, row)
	}
	return rows
}

// broken reports whether a task has ended as it should not.
func broken(t swarm.Task) bool {
	return t.Status.State == swarm.TaskStateFailed || t.Status.State == swarm.TaskStateRejected
}

// toRun reports whether a task is to run, and has not ended yet.
func toRun(t swarm.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateShutdown, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateRemove, swarm.TaskStateOrphaned:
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
