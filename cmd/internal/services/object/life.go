package object

import (
	"cmp"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// This file presents the stored objects in the terms of package replica.

// Rules returns the rules for the service's next tasks.
func (s *Service) Rules() replica.Rules {
	publishes := len(s.Options.Ports) > 0 || (s.Spec.EndpointSpec != nil && len(s.Spec.EndpointSpec.Ports) > 0)
	rules := replica.RulesOf(s.Spec.TaskTemplate, s.Spec.Labels, api.IsJob(s.Spec))
	return rules.WithEndpoint(publishes || s.Spec.Labels[api.LabelRoutes] != "", s.Spec.Labels)
}

// Rules returns the rules of the task's own spec.
func (t *Task) Rules() replica.Rules {
	rules := replica.RulesOf(t.Spec, t.Labels, t.Iteration != nil)
	rules.OutlastsHost = t.OutlastsHost
	return rules
}

// Life returns what is known of the task's runs.
func (t *Task) Life() replica.Life {
	st := &t.Status
	life := replica.Life{
		Rules:          t.Rules(),
		Latest:         replica.Run{Number: st.Run, Ready: st.Started},
		Exits:          st.Exits,
		ExitCount:      st.ExitCount,
		IsWanted:       t.Wanted(),
		IsReady:        t.State() == swarm.TaskStateRunning && st.Down == "",
		UnhealthySince: st.UnhealthySince,
	}

	switch exit, hasExited := life.LastExit(); {
	case !t.Ended():
	case t.State() == swarm.TaskStateOrphaned: // its host will never report
		life.Latest.Cause = replica.HostDown
	case hasExited && exit.Number == st.Run:
		life.Latest = exit
	default:
		life.Latest.End, life.Latest.Cause = st.Time, st.Cause
	}
	return life
}

// Exited reports whether the task has ended without being told to, even with the exit code 0.
func (t *Task) Exited() bool { return t.Ended() && t.Life().Latest.IsExit() }

// CountFailures returns how often the task's predecessors have failed in a row, on all hosts together.
func (t *Task) CountFailures() (count int) {
	for _, onHost := range t.Failures {
		count += onHost
	}
	return count
}

// Serves is replica.Life.Serves.
func (t *Task) Serves() bool { return t.Life().Serves() }

// RestartAfter returns the restart policy's decision about the end of the task's latest run.
func (t *Task) RestartAfter(latest replica.Run) replica.Restart {
	if t.isRestartedByHost() {
		return t.Rules().Restart(latest, t.Status.Attempts)
	}
	return t.Rules().Restart(latest, t.Attempts)
}

// isRestartedByHost reports whether the task's host has begun its latest run, rather than the leader.
func (t *Task) isRestartedByHost() bool { return t.Status.Run > t.Run }

// Resumes reports whether the task's latest run follows a stop that was meant to pass, as for a move or by a user's command.
func (t *Task) Resumes() bool { return t.Run > 0 && !t.isRestartedByHost() && t.RestartCause == "" }

// AwaitsRestart reports whether the task's container has exited, and its host is going to start the next run.
func (t *Task) AwaitsRestart() bool {
	return t.isRestartedByHost() && t.Wanted() && t.State() == swarm.TaskStateStarting && t.Status.PID == 0
}

// Unhealthy reports whether the task's container runs on, although its health check fails.
func (t *Task) Unhealthy() bool { return !t.Ended() && !t.Status.UnhealthySince.IsZero() }

// StoppedByUser reports whether the task has ended because a user has stopped or killed its container.
func (t *Task) StoppedByUser() bool { return t.Status.Cause == replica.StoppedByUser }

// Finished reports whether the task has exited with code 0, as its service allows, and its restart policy leaves it at that.
func (t *Task) Finished() bool {
	return t.State() == swarm.TaskStateComplete && !t.Displaced && t.Rules().MayComplete
}

// Rests reports whether the task has done its work until its restart delay is over; see replica.Rules.Periodic.
func (t *Task) Rests() bool {
	life := t.Life()
	if exit, hasExited := life.ExitBeforeRun(); hasExited && t.AwaitsRestart() {
		return exit.Cause == replica.Completed && life.Rules.Periodic
	}
	return life.Latest.Cause == replica.Completed && !t.Displaced && life.Rules.Periodic
}

// StartedDuringDeploy reports whether the task's latest run has begun while its stack was being deployed.
func (t *Task) StartedDuringDeploy() bool {
	if t.isRestartedByHost() {
		return t.DeployRun == t.Status.Run
	}
	return t.DuringDeploy
}

// SetStatus gives the task the status that is stored for it. Only the assigned host's status counts. Of a status from before
// the run that the leader has permitted, only what outlasts a run is left.
func (t *Task) SetStatus(stored Status) {
	switch {
	case stored.Node != t.Node:
		t.Status = Status{}
	case stored.Run < t.Run:
		t.Status = stored.NextRun()
		t.Status.Run = t.Run
		t.Status.Rev = stored.Rev
	default:
		t.Status = stored
	}
}

// NextRun returns the status with which the run after this one begins. It has no State yet.
func (s Status) NextRun() Status {
	return Status{
		Node:      s.Node,
		Container: s.Container,
		Renewal:   s.Renewal,
		Earlier:   s.Earlier,
		Anonymous: s.Anonymous,
		Run:       s.Run + 1,
		ExitCount: s.ExitCount,
		Exits:     s.Exits,
		OOM:       OOMKills{Times: s.OOM.Times, StackLimit: s.OOM.StackLimit},
	}
}

// CompareProgress orders two statuses of one task by when its host has reported them.
func CompareProgress(a, b Status) int {
	return cmp.Or(cmp.Compare(a.Run, b.Run), cmp.Compare(Rank(a.State), Rank(b.State)))
}
