package orchestrate

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// jobPlanner decides which slots a job has, and when a scheduled job runs.
type jobPlanner struct {
	draft     *draft
	stacks    *stackCache
	reach     *reachability
	evictions *evictions
}

func isJob(s *object.Service) bool {
	return s.Spec.Mode.ReplicatedJob != nil || s.Spec.Mode.GlobalJob != nil
}

// iteration returns the job's current iteration. Each new spec starts one.
func iteration(s *object.Service) uint64 {
	if s.Job == nil {
		return 0
	}
	return s.Job.JobIteration.Index
}

// current reports whether the task belongs to the job's current iteration.
func current(s *object.Service, t *object.Task) bool {
	return t.Iteration != nil && t.Iteration.Index == iteration(s)
}

// done reports whether a job's task has completed.
func done(t *object.Task) bool {
	return t.Desired == swarm.TaskStateComplete && t.State() == swarm.TaskStateComplete
}

// currentTasks returns the tasks of the current iteration. It removes older tasks, except the ended ones of the last
// few iterations.
func (j *jobPlanner) currentTasks(s *object.Service, tasks []*object.Task) []*object.Task {
	if s.Job == nil {
		s.Job = &swarm.JobStatus{LastExecution: j.draft.now}
		j.draft.changed = true
	}

	var now []*object.Task
	for _, t := range tasks {
		switch {
		case t.Desired == swarm.TaskStateRemove:
		case current(s, t):
			now = append(now, t)
		case !t.Ended(), t.Iteration == nil, t.Iteration.Index+uint64(j.draft.settings.History()) <= iteration(s):
			j.draft.remove(t)
		}
	}
	return now
}

// job returns the slots of the iteration that has these tasks.
func (j *jobPlanner) job(s *object.Service, tasks []*object.Task) []*slot {
	if s.Spec.Mode.GlobalJob != nil {
		return j.globalJob(s, tasks)
	}
	return j.replicatedJob(s, tasks)
}

// working reports whether a job's slot has a task on its way, or will get another.
func (j *jobPlanner) working(sl *slot) bool {
	return !finished(sl) || slices.ContainsFunc(sl.tasks, func(t *object.Task) bool { return live(t) && !j.reach.unreachable(t) })
}

// replicatedJob returns the started slots, plus new ones up to MaxConcurrent. Job slots count from 0.
func (j *jobPlanner) replicatedJob(s *object.Service, tasks []*object.Task) []*slot {
	atOnce, total := 1, 0
	if n := s.Spec.Mode.ReplicatedJob.MaxConcurrent; n != nil {
		atOnce = int(*n)
	}
	total = atOnce
	if n := s.Spec.Mode.ReplicatedJob.TotalCompletions; n != nil {
		total = int(*n)
	}

	slots := slotsOf(tasks)
	begun, busy := map[int]bool{}, 0
	for _, sl := range slots {
		begun[sl.number] = true
		if j.working(sl) {
			busy++
		}
	}

	for number := 0; number < total && busy < atOnce; number++ {
		if !begun[number] {
			slots = append(slots, &slot{number: number})
			busy++
		}
	}
	return slots
}

// globalJob returns a slot for each eligible node, including nodes that joined after the job started.
func (j *jobPlanner) globalJob(s *object.Service, tasks []*object.Task) []*slot {
	on := map[string][]*object.Task{}
	for _, t := range tasks {
		on[t.Host()] = append(on[t.Host()], t)
	}

	var slots []*slot
	for _, n := range j.draft.nodeList {
		switch {
		case schedule.Available(n) && meets(s, n):
			slots = append(slots, &slot{node: n.ID, tasks: on[n.ID]})
		case n.Spec.Availability == swarm.NodeAvailabilityDrain:
			for _, t := range on[n.ID] {
				if live(t) && !j.evictions.mayFinish(s, t) {
					j.draft.end(t, "")
				}
			}
		}
	}
	return slots
}
