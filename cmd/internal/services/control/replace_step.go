package control

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file decides the next step of a replacement: the rollout of a secret's or config's new content to the services that use
// it. Each content is stored as a version of its own. The "current" version is the new one, or the old one during a rollback.

// replacementTrackers holds the leader's trackers, by the key of the replacement's record.
type replacementTrackers map[string]*replacementTracker

// replacementTracker gets the verdicts on the services that move to one version. It lives in memory, so a new leader counts
// the failures anew.
type replacementTracker struct {
	versionID    string
	tracker      verdict.Tracker
	earlierTasks map[string][]string // by service ID: the tasks that had failed before the service got the version
}

// trackerFor returns a replacement's tracker. A rollback gets a new tracker, and so does newer content.
func (trackers replacementTrackers) trackerFor(record *object.Replacement) *replacementTracker {
	t := trackers[record.Key()]
	if t == nil || t.versionID != record.Current() {
		t = &replacementTracker{versionID: record.Current(), earlierTasks: map[string][]string{}}
		trackers[record.Key()] = t
	}
	return t
}

// evaluate returns the verdicts on the services that have got the current version, by service ID.
func (t *replacementTracker) evaluate(
	record *object.Replacement, users []*object.Service, state verdict.ClusterState,
) map[string]verdict.Verdict {
	var change verdict.Change
	for _, service := range users {
		hasVersion := hasCurrentVersion(service, record)
		gotVersion := hasVersion || slices.Contains(record.Begun, service.ID)
		if _, known := t.earlierTasks[service.ID]; !known || !gotVersion {
			tasks := slices.DeleteFunc(slices.Clone(state.Tasks), func(task *object.Task) bool { return task.Service != service.ID })
			t.earlierTasks[service.ID] = verdict.EarlierTasks(tasks)
		}

		// A job does not run for a replacement, so its tasks say nothing about the version.
		if !gotVersion || (service.Job != nil && hasVersion) {
			continue
		}
		target := verdict.Target{WatchedService: api.WatchedService{Service: service.ID}, SpecLost: !hasVersion}
		change.Targets = append(change.Targets, target)
		change.EarlierTasks = append(change.EarlierTasks, t.earlierTasks[service.ID]...)
	}
	return t.tracker.Evaluate(change, state)
}

// advanceReplacement returns the record after its next step, and the service that gets the current version in that step, if any.
//
// A step updates only one service, to keep its transaction small. But the next step does not wait for that update: the services
// update side by side, since a password may have to change at both ends.
func advanceReplacement(
	record object.Replacement, users []*object.Service, verdicts map[string]verdict.Verdict, state verdict.ClusterState, now time.Time,
) (next *object.Replacement, updated *object.Service) {
	isRollback := record.State == swarm.UpdateStateRollbackStarted
	record.Services = serviceNames(users)
	record.Pending = nil

	for _, service := range users {
		v := verdicts[service.ID]
		begun := slices.Contains(record.Begun, service.ID)
		isPending := false
		switch {
		case begun && !mayBeCausedByContent(v):
			// A rollback would not bring back a replica that lacks a host, and might bring back a revoked password.
			isPending = verdict.IsUpdating(service.Update)
		case begun && v.State == api.VerdictFailed && !isRollback:
			record.State = swarm.UpdateStateRollbackStarted
			record.Error = describeServiceFailure(service, v)
			record.Begun = nil
			record.Pending = record.Services
			return &record, nil
		case begun && v.State == api.VerdictFailed:
			record.UndoError = cmp.Or(record.UndoError, describeServiceFailure(service, v)) // the other services still go back
		case begun:
			isPending = v.State == api.VerdictConverging
		case hasCurrentVersion(service, &record):
			// The service got the version in another way, such as its own rollback. Its faults are not the replacement's.
			isPending = verdict.IsUpdating(service.Update)
		case slices.Contains(record.Kept, service.Spec.Name):
		case isRollback && isStartingOnData(service, state):
			record.Kept = append(slices.Clip(record.Kept), service.Spec.Name)
		default:
			isPending = true
			// An update on top of an unrelated one would take away the spec that the service may have to roll back to.
			if updated == nil && !isInUnrelatedUpdate(service, &record) {
				updated = updateToCurrentVersion(service, &record, now)
			}
		}
		if isPending {
			record.Pending = append(record.Pending, service.Spec.Name)
		}
	}

	switch {
	case updated != nil:
		record.Begun = append(slices.Clip(record.Begun), updated.ID)
	case len(record.Pending) > 0: // keep waiting
	case !isRollback:
		record.State = swarm.UpdateStateCompleted
	case record.UndoError == "":
		record.State = swarm.UpdateStateRollbackCompleted
	default:
		record.State = swarm.UpdateStateRollbackPaused
	}
	return &record, updated
}

// isStartingOnData reports whether a service has a replica that a rollback must not interrupt. A paused update has had a crash,
// which goes back.
func isStartingOnData(service *object.Service, state verdict.ClusterState) bool {
	return slices.ContainsFunc(state.Services, func(other verdict.Service) bool {
		return other.ID == service.ID && other.Replicas.StartingOnData && !verdict.IsPaused(service.Update)
	})
}

// mayBeCausedByContent reports whether a verdict shows a fault for which a secret's or config's content may be to blame: the
// service's update was aborted, a replica does not become healthy, or a task has failed other than by exiting with 0.
func mayBeCausedByContent(v verdict.Verdict) bool {
	switch v.Code {
	case api.VerdictPaused, api.VerdictRolledBack, api.VerdictSuperseded, api.VerdictUnhealthy, api.VerdictStillStarting:
		return true
	}
	return v.Failure != nil && v.Failure.Run.Cause != replica.Completed
}

// describeServiceFailure words a failed verdict for the replacement's record.
func describeServiceFailure(service *object.Service, v verdict.Verdict) string {
	reason := v.Reason
	switch v.Code {
	case api.VerdictPaused, api.VerdictRolledBack:
		// The message says what has become of the update. The client prints the task's own error.
		if service.Update != nil {
			reason = service.Update.Message
		}
	case api.VerdictSuperseded:
		reason = "another update has undone this one"
	}
	return "service " + service.Spec.Name + ": " + reason
}

// isInUnrelatedUpdate reports whether a service is in an update that changes more than the version of this secret or config.
func isInUnrelatedUpdate(service *object.Service, record *object.Replacement) bool {
	if !verdict.IsUpdating(service.Update) {
		return false
	}
	return service.Previous == nil || !sameJSON(withCurrentVersion(*service.Previous, record), withCurrentVersion(service.Spec, record))
}

// updateToCurrentVersion returns a copy of a service whose spec refers to the current version.
func updateToCurrentVersion(service *object.Service, record *object.Replacement, now time.Time) *object.Service {
	spec := withCurrentVersion(service.Spec, record)
	if service.Job != nil {
		// An ordinary update would run the job. Change only its spec, which the next run uses.
		next := *service
		next.Spec = spec
		next.Updated = now
		next.Since = object.SpecRevision{}
		return &next
	}

	isRollback := record.State == swarm.UpdateStateRollbackStarted
	update := change{
		spec: spec, baseline: record.Baseline, defersStart: service.StartDeferred,
		options: service.Options, auth: service.Auth, resolved: service.Resolved, inferred: service.Inferred,
	}
	if isRollback {
		update.rollback = "update of " + record.Noun + " " + record.Name + " rolled back"
	}
	next, _ := update.apply(service, now)
	if isRollback {
		// As after a service's own rollback, `service rollback` must not lead to the spec that has failed.
		next.Previous = nil
		next.PreviousAuth = ""
		next.PreviousEndpoint = nil
	}
	return next
}
