package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A rollback brings back a release's services, but not the data as that release left it. So a rollout that may change data first has the
// scheduled volumes copied, and a rollback names those copies.

// Copier takes copies of volumes.
type Copier interface {
	// CopyBeforeRelease copies the volumes of some schedules, as far as they exist.
	CopyBeforeRelease(ctx context.Context, schedules []object.Schedule) ([]api.VolumeCopy, error)
	VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, progress api.Progress) error
	VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error)
}

// copyPlan is the part of a rolloutPlan that comes before the first step.
type copyPlan struct {
	Schedules []api.CopySchedule `json:",omitempty"` // of the volumes to copy
	Services  []string           `json:",omitempty"` // whose steps may change the data
}

func (p copyPlan) volumes() (names []string) {
	for _, sched := range p.Schedules {
		names = append(names, sched.Volume)
	}
	return names
}

// planCopies adds to a deployment what concerns copies of volumes. Its steps must be planned.
func (s *Stacks) planCopies(ctx context.Context, d *deployment) error {
	if isRollbackRequest(d.req) {
		d.target.notes = append(d.target.notes, notesOnData(d.state, d.steps, d.history.copiesSince(d.target.rollbackTo))...)
	}

	schedules, err := s.loadSchedules(ctx)
	if err != nil {
		return err
	}
	d.planSchedules(schedules)
	if d.req.SkipCopy {
		return nil
	}

	bindings, err := object.Bindings(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return err
	}
	for _, sched := range d.target.release.Schedules {
		if old, exists := schedules[sched.Volume]; exists {
			sched.Keep = old.Keep // the release may yet fail
		}
		schedules[sched.Volume] = sched
	}
	maps.DeleteFunc(schedules, func(name string, _ api.CopySchedule) bool {
		own := xslices.Filter(bindings, func(b *object.Binding) bool { return b.Volume == name })
		isDown := slices.ContainsFunc(own, func(b *object.Binding) bool {
			return !slices.ContainsFunc(d.state.nodes, func(n swarm.Node) bool { return n.ID == b.Node && n.Status.State == swarm.NodeStateReady })
		})
		// One lost member of a database must not block the application's releases.
		isSkipped := isDown && !slices.ContainsFunc(d.steps, func(st step) bool { return d.isMeantToChangeData(st, name) })
		if isSkipped && slices.ContainsFunc(d.steps, func(st step) bool { return d.mayChangeData(st, name) }) {
			d.target.notes = append(d.target.notes, "volume "+name+" gets no copy before this release, because its host is down")
		}
		return len(own) == 0 || isSkipped
	})
	d.copyFirst = d.newCopyPlan(schedules)
	return nil
}

func (d *deployment) newCopyPlan(schedules scheduleTable) copyPlan {
	var p copyPlan
	for _, name := range slices.Sorted(maps.Keys(schedules)) {
		steps := xslices.Filter(d.steps, func(st step) bool { return d.mayChangeData(st, name) })
		if len(steps) > 0 {
			p.Schedules = append(p.Schedules, schedules[name])
		}
		for _, st := range steps {
			p.Services = append(p.Services, st.Spec.Name)
		}
	}
	return p
}

// mayChangeData reports whether a step can reach a volume's data. Any new program can, through the database that writes it: many
// applications migrate as they start.
func (d *deployment) mayChangeData(st step, volumeName string) bool {
	return d.isMeantToChangeData(st, volumeName) || (st.startsOtherProgram() && writesTo(d.target.release, volumeName))
}

func (st step) startsOtherProgram() bool {
	isStopped := st.Action == keep || st.Action == remove || st.Spec.Labels[api.LabelStopped] != ""
	return !isStopped && (st.ReplacesContainers || st.Action == create || st.Action == replace)
}

// isMeantToChangeData reports whether a step gives a volume another writer, or runs a migration.
func (d *deployment) isMeantToChangeData(st step, volumeName string) bool {
	if st.isUnchanged() || st.Action == remove || st.Spec.Labels[api.LabelStopped] != "" {
		return false
	}

	isAwaited := slices.ContainsFunc(d.steps, func(other step) bool {
		return slices.ContainsFunc(other.DependsOn, func(dependency api.Dependency) bool {
			return dependency.Service == st.Spec.Name && dependency.Condition == api.ConditionCompleted
		})
	})
	if isAwaited || d.state.isOneShot(st.ReleaseService) {
		return writesTo(d.target.release, volumeName)
	}
	return st.startsOtherProgram() && slices.Contains(writtenVolumes(st.Spec), volumeName)
}

// awaitCopies makes a new rollout begin with the copies of some volumes.
func awaitCopies(rollout *api.StackRollout, volumes []string) {
	rollout.Copying = volumes
	for i, progress := range rollout.Services {
		if len(volumes) > 0 && progress.Action != keep {
			rollout.Services[i].Status = "waiting for a copy of " + strings.Join(volumes, ", ")
		}
	}
}

// takeCopies takes the copies that the rollout waits for, and records them in its release.
func (r *rolloutRunner) takeCopies(ctx context.Context, state *clusterState) error {
	var schedules []object.Schedule
	for _, sched := range r.plan.CopyFirst.Schedules {
		schedules = append(schedules, state.newSchedule(sched))
	}

	copies, err := r.Copier.CopyBeforeRelease(ctx, schedules)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return fmt.Errorf("%w; to go on without a copy, add --skip-copy", err)
	}
	r.startedAt = time.Now() // the timeout is for the services

	_, err = store.Update(ctx, r.store(), func() (store.Txn, error) {
		h, err := r.loadRecordInPhase(ctx, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		h.Rollout.Copying = nil
		if release := h.release(h.Rollout.Release); release != nil && !release.State.Ended() {
			release.Copies = copies
		}
		return h.saveTxn()
	})
	return err
}

// copiesSince returns the copies that show each volume as a release left it: the first that a later release has taken.
func (h *history) copiesSince(number int) (copies []api.VolumeCopy) {
	for _, release := range h.Releases {
		for _, c := range release.Copies {
			// After a release that was rolled back, the earlier one went on writing.
			isOutdated := release.State == api.ReleaseRolledBack && !slices.Contains(release.KeptVolumes, c.Volume)
			if release.Number > number && !isOutdated && !hasCopyOf(copies, c.Volume) {
				copies = append(copies, c)
			}
		}
	}
	return copies
}

func hasCopyOf(copies []api.VolumeCopy, name string) bool {
	return slices.ContainsFunc(copies, func(c api.VolumeCopy) bool { return c.Volume == name })
}

// warnOfData adds the notes on data to a rollout that has failed, and that steps undo.
func (r *rolloutRunner) warnOfData(state *clusterState, h *history, steps plan, kept []keptService) {
	hasChangedData := slices.ContainsFunc(r.rollout.services, func(progress *stepProgress) bool {
		return progress.Inherited || (progress.begun && slices.Contains(r.plan.CopyFirst.Services, progress.Spec.Name))
	})
	var copies []api.VolumeCopy
	if current := h.Current(); current != nil && hasChangedData {
		copies = h.copiesSince(current.Number)
	}

	// The earlier release does not get the data of a service that stays.
	handedBack := slices.Clone(copies)
	for _, service := range kept {
		if current := state.service(service.Name); current != nil {
			volumes := writtenVolumes(current.Spec)
			handedBack = slices.DeleteFunc(handedBack, func(c api.VolumeCopy) bool { return slices.Contains(volumes, c.Volume) })
		}
	}

	notes := append(notesOnData(state, steps, handedBack), h.notesOnFirstAttempt(copies)...)
	for _, progress := range r.rollout.services {
		if progress.Action != keep && progress.verdict.Replicas.Completed > 0 && state.isOneShot(progress.ReleaseService) {
			notes = append(notes, progress.Spec.Name+" has run, and what it did is not undone")
		}
	}
	h.Rollout.Warnings = appendUnique(h.Rollout.Warnings, notes)
	h.Rollout.DataWarnings = notes
}

// warnOfDataWithoutRollback is warnOfData for a stack that has no release to return to, as after compose down.
func (h *history) warnOfDataWithoutRollback() {
	for _, c := range h.copiesSince(0) {
		h.Rollout.DataWarnings = append(h.Rollout.DataWarnings, fmt.Sprintf("the data in volume %s may have changed. "+
			"The copy from before the first attempt is of %s: %s", c.Volume, c.Time.Format(time.RFC3339), c.RestoreCommand()))
	}
	h.Rollout.Warnings = appendUnique(h.Rollout.Warnings, h.Rollout.DataWarnings)
}

// notesOnFirstAttempt names the copies from before the first of several failed releases, which may have done the damage already.
func (h *history) notesOnFirstAttempt(named []api.VolumeCopy) (notes []string) {
	var first []api.VolumeCopy
	for _, release := range h.Releases {
		if h.Current() == nil || release.Number <= h.Current().Number || release.Number == h.Rollout.Release {
			continue
		}
		for _, c := range xslices.Filter(release.Copies, func(c api.VolumeCopy) bool { return !hasCopyOf(first, c.Volume) }) {
			first = append(first, c)
			if !slices.ContainsFunc(named, func(other api.VolumeCopy) bool { return other.ID == c.ID }) {
				notes = append(notes, fmt.Sprintf("release %d had failed already. The copy from before that first attempt is of %s: %s",
					release.Number, c.Time.Format(time.RFC3339), c.RestoreCommand()))
			}
		}
	}
	return notes
}

// notesOnData says which volumes have moved on since the release that a rollback's steps return to.
func notesOnData(state *clusterState, steps plan, copies []api.VolumeCopy) (notes []string) {
	for _, c := range copies {
		notes = append(notes, fmt.Sprintf("the data in volume %s may have moved on, and is not rolled back. "+
			"If the earlier release cannot use it, go back to the copy of %s: %s", c.Volume, c.Time.Format(time.RFC3339), c.RestoreCommand()))
	}

	for _, st := range steps {
		current := state.service(st.Spec.Name)
		if current == nil {
			continue
		}
		for _, name := range writtenVolumes(current.Spec) {
			staysInService := slices.ContainsFunc(steps, func(other step) bool {
				return other.Action != remove && slices.Contains(writtenVolumes(other.Spec), name)
			})
			nextImage := nextWriter(steps, st, name).Image()
			if !staysInService && !isWrittenOutside(state, steps, name) {
				notes = append(notes, fmt.Sprintf("what %s has written to volume %s stays there, and is no longer in service", st.Spec.Name, name))
			} else if nextImage != current.Spec.TaskTemplate.ContainerSpec.Image && !hasCopyOf(copies, name) {
				notes = append(notes, fmt.Sprintf("what the later image of %s has written to volume %s is not rolled back", st.Spec.Name, name))
			}
		}
	}
	return notes
}

// nextWriter returns the service that writes to a volume in place of a step's service. That is another one if the plan renames it.
func nextWriter(steps plan, st step, volume string) api.ReleaseService {
	for _, other := range steps {
		if st.Action == remove && other.Action == create && slices.Contains(writtenVolumes(other.Spec), volume) {
			return other.ReleaseService
		}
	}
	return st.ReleaseService
}

// isWrittenOutside reports whether a service that the steps leave alone writes to a volume.
func isWrittenOutside(state *clusterState, steps plan, volume string) bool {
	for _, service := range state.ownServices() {
		if steps.step(service.Spec.Name) == nil && slices.Contains(writtenVolumes(service.Spec), volume) {
			return true
		}
	}
	return false
}
