package stack

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// This file turns the leader's view of a rollout into the api.StackRollout in the stack's record. Clients read that
// record to show each service's progress, and the end of the log of a replica that has failed.
//
// A rollout is the leader's work to apply a deploy, with one step for each service.

const (
	// logTailLines and logTailBytes limit how much of a failed replica's log is stored.
	logTailLines = "20"
	logTailBytes = 4 << 10
	// logTimeout limits the wait for that log, because the replica's host may just have died.
	logTimeout = 3 * time.Second
)

// phaseProgress returns the services' progress in a rollout's current phase. Deploying and rolling back each have a list.
func phaseProgress(record *api.StackRollout) []api.ServiceProgress {
	if record.State == api.ReleaseRollingBack {
		return record.Undone
	}
	return record.Services
}

// setPhaseProgress replaces the list that phaseProgress returns.
func setPhaseProgress(record *api.StackRollout, entries []api.ServiceProgress) {
	if record.State == api.ReleaseRollingBack {
		record.Undone = entries
	} else {
		record.Services = entries
	}
}

// findProgress returns the entry for the named service, or nil.
func findProgress(entries []api.ServiceProgress, service string) *api.ServiceProgress {
	return find(entries, func(entry *api.ServiceProgress) bool { return entry.Service == service })
}

// toAPI returns one entry for each element of r.services, in the same order. recorded holds the entries stored so far.
func (r *rollout) toAPI(recorded []api.ServiceProgress) []api.ServiceProgress {
	var entries []api.ServiceProgress
	for _, progress := range r.services {
		entry := api.ServiceProgress{
			Service: progress.Spec.Name,
			Action:  progress.Action,
			Status:  r.status(progress),
			Begun:   progress.begun,
			Done:    progress.done,
		}
		entry.Routine = !progress.begun || entry.Status == progress.startingStatus()
		if oldEntry := findProgress(recorded, entry.Service); oldEntry != nil && progress.failed != nil {
			// Keep the description of the failure, so that the replica's log is fetched only once.
			entry.Failure = oldEntry.Failure
		}
		entries = append(entries, entry)
	}
	return entries
}

// updateProgress brings the progress, the warnings and the readiness in record up to date. It does not store the record.
func (r *rolloutRunner) updateProgress(ctx context.Context, state *clusterState, record *api.StackRollout) {
	entries := r.rollout.toAPI(phaseProgress(record))
	for i, progress := range r.rollout.services {
		if progress.isUnchangedMissingMember() {
			r.warnings = append(r.warnings, progress.Spec.Name+" was down before this deploy, and its database goes on without it: see minictl cluster status")
		}
		if progress.isOperationStep() && progress.done {
			r.warnings = append(r.warnings, progress.warningsOfDownHosts(state)...)
		}
		if why := progress.verdict.Replicas.StopsFirst; why != "" && !progress.isUnchanged() && !progress.isOperationStep() {
			r.warnings = append(r.warnings, fmt.Sprintf("%s stops first despite order: start-first, because it %s. "+
				"Two databases on the same files would damage them. If it is no database, set the container label %s=true",
				progress.Spec.Name, why, api.LabelSharedData))
		}
		if progress.failed == nil {
			continue
		}
		if r.rollout.isOptional(progress) {
			// The failure of a dependency with `required: false` does not fail the rollout.
			r.warnings = append(r.warnings, progress.failed.Error())
		}
		if entries[i].Failure == nil {
			entries[i].Failure = r.describeFailure(ctx, state, progress.failed)
		}
	}

	// r.rollout does not track removals. A service that the plan removes is listed once it is gone.
	var removed []api.ServiceProgress
	for _, st := range r.plan.Steps {
		if st.Action == remove && state.service(st.Spec.Name) == nil {
			entry := api.ServiceProgress{Service: st.Spec.Name, Action: remove, Status: "removed", Begun: true, Done: true}
			removed = append(removed, entry)
		}
	}
	setPhaseProgress(record, slices.Concat(removed, entries))

	r.warnings = appendUnique(nil, r.warnings) // Every pass adds the same warnings again.
	record.Warnings = appendUnique(record.Warnings, r.warnings)
	record.Ready = record.State == api.ReleaseDeploying && r.rollout.isReady()
}

// describeFailure returns the reason for a service's failure, with the host and the log of the failed task, if any.
func (s *Stacks) describeFailure(ctx context.Context, state *clusterState, cause *serviceError) *api.ServiceFailure {
	failure := &api.ServiceFailure{Why: cause.reason}
	if cause.replica != nil {
		failure.Host = state.node(cause.replica.Node).Description.Hostname
		failure.SealedLog = s.sealLog(s.readLogTail(ctx, cause.replica.Task))
	}
	return failure
}

// sealLog encrypts a failed replica's log for the stack's record. It returns nil rather than hold up the rollback.
func (s *Stacks) sealLog(log string) []byte {
	if log == "" {
		return nil
	}
	sealed, err := s.Services.Sealer.Seal([]byte(log))
	if err != nil {
		s.Log.Warn("cannot seal the log of a failed replica", "err", err)
		return nil
	}
	return sealed
}

// openLogs decrypts the logs of a rollout's failed replicas. rollout may be nil.
func (s *Stacks) openLogs(rollout *api.StackRollout) {
	if rollout == nil {
		return
	}
	for _, entry := range slices.Concat(rollout.Services, rollout.Undone) {
		if failure := entry.Failure; failure != nil && failure.SealedLog != nil {
			log, _ := s.Services.Sealer.Open(failure.SealedLog) // without the key, the reason has to do
			failure.Log = string(log)
			failure.SealedLog = nil
		}
	}
}

// readLogTail returns the end of a task's log, as far as the log can be read.
func (s *Stacks) readLogTail(ctx context.Context, taskID string) string {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()

	var tail tailBuffer
	options := api.LogsOptions{Stdout: true, Stderr: true, Tail: logTailLines}
	const raw = true
	_ = s.Logs.Write(ctx, "", taskID, options, raw, &tail) // A task that never started has no log.
	return strings.ToValidUTF8(string(tail.data), "\uFFFD")
}

// tailBuffer keeps the last logTailBytes bytes that are written to it.
type tailBuffer struct{ data []byte }

// Write implements io.Writer.
func (b *tailBuffer) Write(p []byte) (int, error) {
	b.data = append(b.data, p...)
	if excess := len(b.data) - logTailBytes; excess > 0 {
		b.data = bytes.Clone(b.data[excess:])
	}
	return len(p), nil
}
