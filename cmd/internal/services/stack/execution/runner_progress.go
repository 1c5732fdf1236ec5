package execution

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// This file turns the leader's view of a rollout into the api.StackRollout in the stack's record. Clients read that
// record to show each service's progress, and the end of the log of a replica that has failed.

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

// updateProgress brings the progress, the warnings and the readiness in record up to date. It does not store the record.
func (r *rolloutRunner) updateProgress(ctx context.Context, state *planning.State, record *api.StackRollout) {
	entries := r.rollout.ToAPI(phaseProgress(record))
	for i, progress := range r.rollout.Services {
		if progress.IsUnchangedMissingMember() {
			r.warnings = append(r.warnings, progress.Spec.Name+" was down before this deploy, and its database goes on without it: see minictl cluster status")
		}
		if progress.IsOperationStep() && progress.Done {
			r.warnings = append(r.warnings, progress.WarningsOfDownHosts(state)...)
		}
		if why := progress.Verdict.Replicas.StopsFirst; why != "" && !progress.IsUnchanged() && !progress.IsOperationStep() {
			r.warnings = append(r.warnings, fmt.Sprintf("%s stops first despite order: start-first, because it %s. "+
				"Two databases on the same files would damage them. If it is no database, set the container label %s=true",
				progress.Spec.Name, why, api.LabelSharedData))
		}
		if progress.Failed == nil {
			continue
		}
		if r.rollout.IsOptional(progress) {
			// The failure of a dependency with `required: false` does not fail the rollout.
			r.warnings = append(r.warnings, progress.Failed.Error())
		}
		if entries[i].Failure == nil {
			entries[i].Failure = r.describeFailure(ctx, state, progress.Failed)
		}
	}

	// r.rollout does not track removals. A service that the plan removes is listed once it is gone.
	var removed []api.ServiceProgress
	for _, st := range r.plan.Steps {
		if st.Action == api.ActionRemove && state.Service(st.Spec.Name) == nil {
			entry := api.ServiceProgress{Service: st.Spec.Name, Action: api.ActionRemove, Status: "removed", Begun: true, Done: true}
			removed = append(removed, entry)
		}
	}
	setPhaseProgress(record, slices.Concat(removed, entries))

	r.warnings = xslices.AppendUnique(nil, r.warnings) // Every pass adds the same warnings again.
	record.Warnings = xslices.AppendUnique(record.Warnings, r.warnings)
	record.Ready = record.State == api.ReleaseDeploying && r.rollout.IsReady()
	record.Switched = record.Ready && record.CanRollBack && r.rollout.HasSwitched()
}

// describeFailure returns the reason for a service's failure, with the host and the log of the failed task, if any.
func (r *rolloutRunner) describeFailure(ctx context.Context, state *planning.State, cause *planning.ServiceError) *api.ServiceFailure {
	failure := &api.ServiceFailure{Why: cause.Reason}
	if cause.Replica != nil {
		failure.Host = state.Node(cause.Replica.Node).Description.Hostname
		failure.SealedLog = r.sealLog(r.readLogTail(ctx, cause.Replica.Task))
	}
	return failure
}

// sealLog encrypts a failed replica's log for the stack's record. It returns nil rather than hold up the rollback.
func (r *rolloutRunner) sealLog(log string) []byte {
	if log == "" {
		return nil
	}
	sealed, err := r.Services.Sealer.Seal([]byte(log))
	if err != nil {
		r.Log.Warn("cannot seal the log of a failed replica", "err", err)
		return nil
	}
	return sealed
}

// readLogTail returns the end of a task's log, as far as the log can be read.
func (r *rolloutRunner) readLogTail(ctx context.Context, taskID string) string {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()

	var tail tailBuffer
	options := api.LogsOptions{Stdout: true, Stderr: true, Tail: logTailLines}
	const raw = true
	_ = r.Logs.Write(ctx, "", taskID, options, raw, &tail) // A task that never started has no log.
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
