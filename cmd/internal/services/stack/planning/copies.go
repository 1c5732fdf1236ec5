package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// A rollback brings back a release's services, but not the data as that release left it. So a rollout that may change data first has the
// scheduled volumes copied, and a rollback names those copies.

// CopyPlan is the part of a RolloutPlan that comes before the first step.
type CopyPlan struct {
	Schedules []api.CopySchedule `json:",omitempty"` // of the volumes to copy
	Services  []string           `json:",omitempty"` // whose steps may change the data
}

// Volumes returns the names of the volumes to copy.
func (p CopyPlan) Volumes() (names []string) {
	for _, sched := range p.Schedules {
		names = append(names, sched.Volume)
	}
	return names
}

// NewCopyPlan returns the copies to take before the first step.
func (d *Deployment) NewCopyPlan(schedules ScheduleTable) CopyPlan {
	var p CopyPlan
	for _, name := range slices.Sorted(maps.Keys(schedules)) {
		steps := xslices.Filter(d.Steps, func(st Step) bool { return d.MayChangeData(st, name) })
		if len(steps) > 0 {
			p.Schedules = append(p.Schedules, schedules[name])
		}
		for _, st := range steps {
			p.Services = append(p.Services, st.Spec.Name)
		}
	}
	return p
}

// MayChangeData reports whether a step can reach a volume's data. Any new program can, through the database that writes it: many
// applications migrate as they start.
func (d *Deployment) MayChangeData(st Step, volumeName string) bool {
	return d.IsMeantToChangeData(st, volumeName) || (st.startsOtherProgram() && writesTo(d.Target.Release, volumeName))
}

func (st Step) startsOtherProgram() bool {
	isStopped := st.Action == keep || st.Action == remove || st.Spec.Labels[api.LabelStopped] != ""
	return !isStopped && (st.ReplacesContainers || st.Action == create || st.Action == replace)
}

// IsMeantToChangeData reports whether a step gives a volume another writer, or runs a migration.
func (d *Deployment) IsMeantToChangeData(st Step, volumeName string) bool {
	if st.IsUnchanged() || st.Action == remove || st.Spec.Labels[api.LabelStopped] != "" {
		return false
	}

	isAwaited := slices.ContainsFunc(d.Steps, func(other Step) bool {
		return slices.ContainsFunc(other.DependsOn, func(dependency api.Dependency) bool {
			return dependency.Service == st.Spec.Name && dependency.Condition == api.ConditionCompleted
		})
	})
	if isAwaited || d.State.IsOneShot(st.ReleaseService) {
		return writesTo(d.Target.Release, volumeName)
	}
	return st.startsOtherProgram() && slices.Contains(WrittenVolumes(st.Spec), volumeName)
}

// AwaitCopies makes a new rollout begin with the copies of some volumes.
func AwaitCopies(rollout *api.StackRollout, volumes []string) {
	rollout.Copying = volumes
	for i, progress := range rollout.Services {
		if len(volumes) > 0 && progress.Action != keep {
			rollout.Services[i].Status = "waiting for a copy of " + strings.Join(volumes, ", ")
		}
	}
}

// CopiesSince returns the copies that show each volume as a release left it: the first that a later release has taken.
func CopiesSince(h *records.History, number int) (copies []api.VolumeCopy) {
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

// WarnOfDataWithoutRollback is warnOfData for a stack that has no release to return to, as after compose down.
func WarnOfDataWithoutRollback(h *records.History) {
	for _, c := range CopiesSince(h, 0) {
		h.Rollout.DataWarnings = append(h.Rollout.DataWarnings, fmt.Sprintf("the data in volume %s may have changed. "+
			"The copy from before the first attempt is of %s: %s", c.Volume, c.Time.Format(time.RFC3339), c.RestoreCommand()))
	}
	h.Rollout.Warnings = xslices.AppendUnique(h.Rollout.Warnings, h.Rollout.DataWarnings)
}

// NotesOnFirstAttempt names the copies from before the first of several failed releases, which may have done the damage already.
func NotesOnFirstAttempt(h *records.History, named []api.VolumeCopy) (notes []string) {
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

// NotesOnData says which volumes have moved on since the release that a rollback's steps return to.
func NotesOnData(state *State, steps Plan, copies []api.VolumeCopy) (notes []string) {
	for _, c := range copies {
		notes = append(notes, fmt.Sprintf("the data in volume %s may have moved on, and is not rolled back. "+
			"If the earlier release cannot use it, go back to the copy of %s: %s", c.Volume, c.Time.Format(time.RFC3339), c.RestoreCommand()))
	}

	for _, st := range steps {
		current := state.Service(st.Spec.Name)
		if current == nil {
			continue
		}
		for _, name := range WrittenVolumes(current.Spec) {
			staysInService := slices.ContainsFunc(steps, func(other Step) bool {
				return other.Action != remove && slices.Contains(WrittenVolumes(other.Spec), name)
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
func nextWriter(steps Plan, st Step, volume string) api.ReleaseService {
	for _, other := range steps {
		if st.Action == remove && other.Action == create && slices.Contains(WrittenVolumes(other.Spec), volume) {
			return other.ReleaseService
		}
	}
	return st.ReleaseService
}

// isWrittenOutside reports whether a service that the steps leave alone writes to a volume.
func isWrittenOutside(state *State, steps Plan, volume string) bool {
	for _, service := range state.OwnServices() {
		if steps.Step(service.Spec.Name) == nil && slices.Contains(WrittenVolumes(service.Spec), volume) {
			return true
		}
	}
	return false
}
