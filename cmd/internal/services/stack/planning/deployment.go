package planning

import (
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// Deployment is a request to deploy or roll back a stack, with everything that was read and planned for the request.
type Deployment struct {
	Req     api.StackDeploy
	History *records.History
	State   *State
	Target  Target
	Steps   Plan // from state to target
	// Superseded is how the active rollout would be undone, or nil.
	Superseded *RollbackPlan
	// TagTime is the time from which image tags point to the release's new images. It is zero in a dry run.
	TagTime time.Time
	// Baseline holds the routes that answer before the deployment.
	Baseline verdict.Baseline

	ScheduleChanges []api.ScheduleChange
	CopyFirst       CopyPlan
	Lifetime        time.Duration // of a preview
}

// CanJoinActiveRollout reports whether the rollout in progress already does all that the request asks for, as when a
// user repeats an interrupted deploy.
func (d *Deployment) CanJoinActiveRollout() bool {
	h := d.History
	if !h.HasActiveRollout() || h.Rollout.State != api.ReleaseDeploying {
		return false
	}
	if d.Req.Timeout != 0 || d.Req.Limits.NoStart {
		// The active rollout would not observe this request's timeout, and would start the services.
		return false
	}
	if d.Req.SkipCopy && len(h.Rollout.Copying) > 0 {
		return false
	}
	return d.Steps.isCoveredBy(h.Rollout) && sameRelease(d.Target.Release, h.Specs[h.Rollout.Release])
}

// ContinuesStack reports whether the deployment changes a stack that runs, as opposed to one that is new or was removed.
func (d *Deployment) ContinuesStack() bool {
	return len(d.History.Releases) > 0 && (len(d.State.OwnServices()) > 0 || d.History.HasActiveRollout())
}

// HasChanges reports whether the deployment changes a service or a schedule of copies.
func (d *Deployment) HasChanges() bool { return d.Steps.HasChanges() || len(d.ScheduleChanges) > 0 }

// FindsVolumesOn reports whether a host has a volume under the stack's name, or another that the deployment declares.
func (d *Deployment) FindsVolumesOn(hosts []object.Node) bool {
	declared := storage.DeclaredVolumes(d.Target.Release, d.State.Name)
	for _, host := range hosts {
		for _, v := range host.Volumes {
			if strings.HasPrefix(v.Name, d.State.Name+"_") || slices.Contains(declared, v.Name) {
				return true
			}
		}
	}
	return false
}
