package compose

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

// stateUnknown is the state of a replica whose host is down.
const stateUnknown container.ContainerState = "unknown"

// replica is what docker compose calls a service's container.
type replica struct {
	service service
	task    swarm.Task
	host    host
	index   int // for --index: the slot, counted from 1, or in a global service the place among the hosts

	oneOff string // the name of a container of compose run, which stands in for a replica in ps
}

// tasks returns the project's tasks, also those of services that have been removed.
func (p *project) tasks(ctx context.Context) ([]swarm.Task, error) {
	return p.early.tasks.or(func() ([]swarm.Task, error) {
		list, err := p.cl.TaskList(ctx, client.TaskListOptions{Filters: p.filter()})
		return list.Items, err
	})
}

// replicas returns those of some services, in order.
func (p *project) replicas(ctx context.Context, services []service) ([]replica, error) {
	nodes, err := p.nodes(ctx)
	if err != nil {
		return nil, err
	}

	tasks, err := p.tasks(ctx)
	return replicasOf(services, tasks, asHosts(nodes)), err
}

// replicasOf returns each slot's tasks that run, of which an update makes two, or else its latest.
func replicasOf(services []service, tasks []swarm.Task, hosts []host) (out []replica) {
	for _, s := range services {
		var all []replica
		for _, t := range tasks {
			if t.ServiceID == s.Service.ID && (t.DesiredState != swarm.TaskStateRemove || api.TaskHasProcess(t)) {
				all = append(all, replica{service: s, task: t, host: hostOf(hosts, t)})
			}
		}
		slices.SortFunc(all, func(a, b replica) int { return cmp.Or(a.compareSlot(b), b.task.CreatedAt.Compare(a.task.CreatedAt)) })

		for nth := 1; len(all) > 0; nth++ {
			slot := slices.DeleteFunc(slices.Clone(all), func(r replica) bool { return r.compareSlot(all[0]) != 0 })
			all = all[len(slot):]

			if slices.ContainsFunc(slot, replica.runs) {
				slot = slices.DeleteFunc(slot, func(r replica) bool { return !r.runs() })
			} else {
				slot = slot[:1]
			}
			for _, r := range slot {
				r.index = s.index(r.task.Slot)
				if s.isGlobal() {
					r.index = nth
				}
				out = append(out, r)
			}
		}
	}
	return out
}

func (r replica) compareSlot(o replica) int {
	if r.service.isGlobal() {
		return cmp.Compare(r.host.name, o.host.name)
	}
	return cmp.Compare(r.task.Slot, o.task.Slot)
}

// replica returns the one that --index names, or for 0 the first. It prefers one that serves, and then one that runs.
func (p *project) replica(ctx context.Context, name string, index int) (replica, error) {
	all, err := p.replicasAt(ctx, name, index)
	if err != nil {
		return replica{}, err
	}

	rank := func(r replica) int {
		return slices.Index([]bool{r.runs() && api.TaskServes(r.task), r.runs(), r.host.up && r.id() != "", true}, true)
	}
	r := slices.MinFunc(all, func(a, b replica) int { return cmp.Compare(rank(a), rank(b)) })
	return r, r.checkContainer()
}

// replicasAt returns a service's replicas with an index, or for 0 all. There is at least one.
func (p *project) replicasAt(ctx context.Context, name string, index int) ([]replica, error) {
	s, err := p.service(name)
	if err != nil {
		return nil, err
	}
	all, err := p.replicas(ctx, []service{s})
	if err != nil {
		return nil, err
	}

	all = slices.DeleteFunc(all, func(r replica) bool { return index != 0 && r.index != index })
	switch {
	case len(all) > 0:
		return all, nil
	case index != 0:
		return nil, fmt.Errorf("service %s has no replica %d: see %s ps -a %[1]s", s.name, index, p.command())
	}
	return nil, fmt.Errorf("service %s has no replica: see minictl service ps %s", s.name, s.Service.Spec.Name)
}

// running returns the replicas of the named services, or of all, that have a process as far as is known.
func (p *project) running(ctx context.Context, names []string) ([]replica, error) {
	services, err := p.named(names)
	if err != nil {
		return nil, err
	}

	all, err := p.replicas(ctx, services)
	return slices.DeleteFunc(all, func(r replica) bool { return !api.TaskHasProcess(r.task) }), err
}

// checkContainer says why a replica's container is out of reach.
func (r replica) checkContainer() error {
	switch {
	case r.id() == "":
		return fmt.Errorf("%s has no container: %s", r.name(), r.status())
	case !r.host.up:
		return fmt.Errorf("%s is on %s, which is down: see minictl cluster status", r.name(), r.host.name)
	}
	return nil
}

// name returns web-1, or web-HOST in a global service.
func (r replica) name() string { return r.service.name + "-" + r.place() }

func (r replica) place() string { return r.service.place(r.task.Slot, r.host.name) }

// containerName returns the name of container_name, or else the one that service ps and service exec use.
func (r replica) containerName() string {
	place := strconv.Itoa(r.task.Slot)
	if r.task.Slot == 0 {
		place = r.place()
	}
	return cmp.Or(r.oneOff, r.service.containerName(), r.service.Service.Spec.Name+"."+place)
}

// id returns the container's, if there is one.
func (r replica) id() string {
	if c := r.task.Status.ContainerStatus; c != nil {
		return c.ContainerID
	}
	return ""
}

func (r replica) exitCode() int {
	if c := r.task.Status.ContainerStatus; c != nil {
		return c.ExitCode
	}
	return 0
}

func (r replica) runs() bool { return r.host.up && api.TaskHasProcess(r.task) }

// state is the replica's in docker's words, as far as its task tells.
func (r replica) state() container.ContainerState {
	switch {
	case api.TaskEnded(r.task):
		return container.StateExited
	case r.runs():
		return container.StateRunning
	case r.host.id != "" && !r.host.up:
		return stateUnknown
	case r.service.Restarts[r.task.ID] != "":
		return container.StateRestarting
	}
	return container.StateCreated
}

// status explains the state of a replica whose container does not.
func (r replica) status() string {
	switch why := r.task.Status.Err; r.state() {
	case container.StateRunning:
		return "Up"
	case stateUnknown:
		return "Down with its host"
	case container.StateRestarting:
		return "Restarting: " + r.service.Restarts[r.task.ID]
	case container.StateExited:
		if r.id() == "" && why != "" {
			return "Failed: " + why
		}
		return fmt.Sprintf("Exited (%d)", r.exitCode())
	default:
		return "Waiting: " + cmp.Or(why, r.task.Status.Message)
	}
}
