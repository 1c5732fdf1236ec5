package servicestatus

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// Progress counts, for each service, the replicas that the leader has no reason to update.
func (f Facts) Progress(services []*object.Service, tasks []*object.Task) []api.ReplicaCount {
	nodes := map[string]object.Node{}
	for id, n := range f.Nodes {
		nodes[id] = object.Node{Node: n}
	}

	of, compared := byService(tasks), orchestrate.Comparisons{}
	out := make([]api.ReplicaCount, len(services))
	for i, s := range services {
		updated := map[string]bool{} // by replica: what ended before that belongs to an earlier time with the present spec
		out[i] = f.progress(s, slices.DeleteFunc(of[s.ID], func(t *object.Task) bool {
			outdated := compared.Outdated(s, t, nodes)
			updated[t.Place()] = updated[t.Place()] || outdated
			return outdated || updated[t.Place()] && t.Ended()
		}))
	}
	return out
}

func (f Facts) progress(s *object.Service, tasks []*object.Task) (p api.ReplicaCount) {
	if s.Scheduled() {
		return p
	}

	mode, c := s.Spec.Mode, f.count(s, tasks)
	global := mode.Global != nil || mode.GlobalJob != nil

	var awaited []*object.Task
	for _, r := range c.Replicas {
		if global && r.Missing() && !schedule.Available(object.Node{Node: f.Nodes[r.node]}) { // no task will come there
			continue
		}

		p.Wanted++
		if slices.ContainsFunc(r.tasks, f.started) {
			p.Started++
		}

		switch {
		case r.State == Completed:
			p.Completed++
		case r.State == Serving && mode.ReplicatedJob == nil && mode.GlobalJob == nil:
			p.Running++
		case slices.ContainsFunc(r.tasks, f.underway):
			awaited = append(awaited, r.tasks...)
		case f.givenUp(r.tasks):
			p.Stopped = true
		}

		if r.State == Failing {
			if p.Restarts == nil {
				p.Restarts = map[string]string{}
			}
			p.Restarts[r.tasks[0].ID] = r.Reason
		}
	}

	switch job := mode.ReplicatedJob; {
	case s.Stopped():
	case global:
		p.Wanted = max(p.Wanted, 1)
	case job != nil:
		p.Wanted = int(*cmp.Or(job.TotalCompletions, job.MaxConcurrent))
	default:
		p.Wanted = int(c.Wanted)
	}

	p.Awaited = f.mostTelling(awaited)
	return p
}

// mostTelling returns the ID of a task that finds no host, or else of the oldest that is under way.
func (f Facts) mostTelling(tasks []*object.Task) string {
	tasks = slices.DeleteFunc(tasks, func(t *object.Task) bool { return !f.underway(t) })
	if len(tasks) == 0 {
		return ""
	}

	slices.SortFunc(tasks, object.Older)
	return tasks[max(0, slices.IndexFunc(tasks, func(t *object.Task) bool { return t.Node == "" && t.Waiting != "" }))].ID
}

// underway reports whether a task may yet serve or complete.
func (f Facts) underway(t *object.Task) bool { return t.Wanted() && !t.Ended() && f.Outage(t) == "" }

// givenUp reports whether a replica's last task is over or lost with its host, and gets no successor.
func (f Facts) givenUp(tasks []*object.Task) bool {
	return len(tasks) > 0 && (tasks[0].Ended() || f.hostDown(tasks[0])) &&
		orchestrate.Finished(slices.SortedFunc(slices.Values(tasks), object.Older))
}

// started includes a container that has crashed since, as in compose: it may be waiting for its dependent.
func (f Facts) started(t *object.Task) bool {
	switch t.State() {
	case swarm.TaskStateComplete:
		return true
	case swarm.TaskStateFailed:
		return t.Status.Container != ""
	case swarm.TaskStateStarting: // it begins before the container does
		return f.underway(t) && t.Status.PID > 0
	}
	return f.Serves(t)
}
