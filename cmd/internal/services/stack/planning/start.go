package planning

import (
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file turns a deployment into the records from which the leader works. A deployment is one request to deploy or roll
// back a stack, with the services that run now (state), the ones that should run (target), and the steps between the two.

// RolloutPlan is everything that the cluster's leader needs for a rollout. The manager that accepts a request
// stores the RolloutPlan, so its JSON keys change only with a migration.
type RolloutPlan struct {
	Steps Plan `json:"Plan"`
	// EarlierExits are those from before the rollout. They do not count against it.
	EarlierExits api.ExitCounts `json:",omitempty"`
	// Rollback says how to undo the steps if they fail. It is nil if the steps already undo a failed rollout. It is also
	// nil in a stack's first deploy, where failed services stay so that the user can read their logs.
	Rollback *RollbackPlan `json:"Back"`
	// DataGuard is set if the steps undo a failed rollout.
	DataGuard *DataGuard `json:",omitempty"`
	// Baseline holds the routes that answered before the rollout, and must answer after it.
	Baseline verdict.Baseline `json:"RouteAnswers,omitempty"`
	// Users are those of the stack's users that have routes in the Baseline.
	Users []WatchedUser `json:",omitempty"`
	// UpgradesDatabase gives those routes more time, because a database may count as ready while it converts its files.
	UpgradesDatabase bool `json:",omitempty"`
	// NameClaims are the stack's from before the rollout. They outlast a service that is replaced, or removed and brought back.
	NameClaims []object.NameClaim `json:",omitempty"`

	// ClaimToken identifies the claim (the lease on the stack) of the client that has requested the rollout.
	ClaimToken string `json:"Token"`
	// Auth holds encrypted registry credentials, by service name.
	Auth map[string][]byte
	// Timeout is how long the services may take to become ready. Zero means no limit.
	Timeout time.Duration
	// PruneNetworks asks for the stack's unused networks to be removed after a successful rollout.
	PruneNetworks bool

	CopyFirst CopyPlan `json:",omitzero"`
	// Schedules become the stack's schedules of copies when the rollout ends, unless the field is nil.
	Schedules []api.CopySchedule `json:",omitzero"`

	// Requester has asked for an operation. Removal is what the operation removes after its steps.
	Requester api.Requester `json:",omitzero"`
	Removal   *api.Removal  `json:",omitempty"`
	// IsExpiry is set if no user has asked for the Removal, and so none would repeat it.
	IsExpiry bool `json:",omitempty"`
}

// RemovesStack reports whether the plan removes a whole stack.
func (p *RolloutPlan) RemovesStack() bool { return p.Removal != nil && p.Removal.All }

// PlanRollback returns how to undo the deployment, or nil if no release of the stack has succeeded yet.
func (d *Deployment) PlanRollback() *RollbackPlan {
	baseline := d.History.LastDeployedSpec()
	if baseline == nil {
		return nil
	}
	if d.History.IsSettled() {
		// No release is half applied. Return to the services as they are now, including changes that users have made.
		baseline = d.State.RunningRelease()
	} else {
		baseline = withUpgradedServices(d.History, d.State, d.Superseded.appliedTo(*baseline))
	}

	rollback := newRollbackPlan(d.State, d.Steps, withVerifiedServices(d.History, *baseline))
	rollback.Site = d.History.LastDeployedSite()
	return &rollback
}

// RecordSite copies the release's site (the host and folder with the project's files) to the stack's record, and
// reports whether the record has changed.
func (d *Deployment) RecordSite() (changed bool) {
	site := d.Target.Release.StackSite
	if IsRollbackRequest(d.Req) && site.Home == "" {
		// The earlier release has recorded no site, so the stack keeps its current one.
		return false
	}

	oldSite := d.History.StackSite
	d.Steps.SetSite(d.History, site)
	return !d.History.StackSite.Equal(oldSite)
}

// SetSite gives a stack the site that the plan leads to. The given attributes describe a service's present spec, so they change only with
// its step. Otherwise a plan that is superseded would hide from the next deploy that the compose file has deleted an attribute.
func (p Plan) SetSite(h *records.History, site api.StackSite) {
	present := h.GivenAttributes
	h.SetSite(site)
	for i, st := range p {
		name := st.Spec.Name
		if st.Action != keep && st.Action != remove && !maps.Equal(present[name], site.GivenAttributes[name]) {
			p[i].GivenAttributes = api.GivenAttributes{}
			maps.Copy(p[i].GivenAttributes, site.GivenAttributes[name])
			h.SetGivenAttributes(name, present[name])
		}
	}
}

// RecordRelease adds the deployment's release to the history. It returns the release's number, and reports whether the
// history has changed.
func (d *Deployment) RecordRelease(now time.Time) (number int, changed bool) {
	h := d.History
	previous := h.LastDeployedSpec()
	spec := WithImageTags(*d.Target.Release, previous, d.TagTime)

	if h.IsSettled() && sameRelease(spec, previous) {
		// Deploying the same services again repeats the current release instead of adding one.
		changed = updateCurrentImages(h, spec.Images)
		changed = updateCurrentPins(h, spec) || changed
		changed = d.UpdateFiles(h.Current().Number) || changed
		return h.Current().Number, changed
	}

	revision := d.Req.Revision
	revision.Branch = untrusted.Line(revision.Branch)
	revision.Subject = untrusted.Line(revision.Subject)
	release := api.Release{
		State:    api.ReleaseDeploying,
		Time:     now,
		Author:   d.Req.Author,
		Revision: revision,
		From:     d.Target.RollbackTo,
		Routes:   summarizeRouteChanges(previous, spec),

		Unverified: d.unverifiedServices(),
	}
	if d.Target.RollbackTo != 0 {
		// A rollback runs the code of the earlier release, so it shows that release's git commit.
		release.Revision = h.Release(d.Target.RollbackTo).Revision
	}
	return h.AddRelease(release, spec), true
}

// updateCurrentPins gives the current release the PinFollowsData of an equal one, and reports whether that has changed it.
func updateCurrentPins(h *records.History, equal *api.ReleaseSpec) (changed bool) {
	spec := *h.LastDeployedSpec()
	spec.Services = slices.Clone(spec.Services)
	for i, service := range spec.Services {
		if follows := equal.Service(service.Spec.Name).PinFollowsData; follows != service.PinFollowsData {
			spec.Services[i].PinFollowsData, changed = follows, true
		}
	}

	if changed {
		h.SetSpec(h.Current().Number, &spec)
	}
	return changed
}

// UpdateFiles gives the target's files to a release with the same services, and reports whether that has changed the release. The release
// keeps files that describe it better.
func (d *Deployment) UpdateFiles(number int) (changed bool) {
	spec := *d.History.Specs[number]
	files := d.Target.Release.Files
	if files.IsZero() || files.Equal(spec.Files) || d.Target.HasLooserFiles {
		return false
	}
	spec.Files = files
	d.History.SetSpec(number, &spec)
	return true
}

// SetRolloutPlan sets the plan that the leader is to execute.
func SetRolloutPlan(h *records.History, p *RolloutPlan) error {
	put, err := object.Pack(h.PlanKey(), p)
	if err != nil {
		return err
	}

	// If this rollout supersedes another, SetRolloutState has queued a deletion of the same key.
	h.PendingOps = slices.DeleteFunc(h.PendingOps, func(op store.Op) bool { return op.Key == put.Key })
	h.PendingOps = append(h.PendingOps, put)
	return nil
}
