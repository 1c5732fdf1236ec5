package stack

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. A stack's history is its record in the store, with its releases and its latest rollout.

// This file turns a deployment into the records from which the leader works. A deployment is one request to deploy or roll
// back a stack, with the services that run now (state), the ones that should run (target), and the steps between the two.

// rolloutPlan is everything that the cluster's leader needs for a rollout. The manager that accepts a request
// stores the rolloutPlan, so its JSON keys change only with a migration.
type rolloutPlan struct {
	Steps plan `json:"Plan"`
	// EndedTasks holds the IDs of the tasks that had ended before the rollout. Their failures do not count against it.
	EndedTasks []string `json:"Earlier"`
	// Rollback says how to undo the steps if they fail. It is nil if the steps already undo a failed rollout. It is also
	// nil in a stack's first deploy, where failed services stay so that the user can read their logs.
	Rollback *rollbackPlan `json:"Back"`
	// DataGuard is set if the steps undo a failed rollout.
	DataGuard *dataGuard `json:",omitempty"`
	// Baseline holds the routes that answered before the rollout, and must answer after it.
	Baseline verdict.Baseline `json:",omitempty"`
	// UpgradesDatabase gives those routes more time: see upgradesDatabase.
	UpgradesDatabase bool `json:",omitempty"`

	// ClaimToken identifies the claim (the lease on the stack) of the client that has requested the rollout.
	ClaimToken string `json:"Token"`
	// Auth holds encrypted registry credentials, by service name.
	Auth map[string][]byte
	// Timeout is how long the services may take to become ready. Zero means no limit.
	Timeout time.Duration
	// PruneNetworks asks for the stack's unused networks to be removed after a successful rollout.
	PruneNetworks bool

	CopyFirst copyPlan `json:",omitzero"`
	// Schedules become the stack's schedules of copies when the rollout ends, unless the field is nil.
	Schedules []api.CopySchedule `json:",omitzero"`

	// Requester has asked for an operation. Removal is what the operation removes after its steps.
	Requester api.Requester `json:",omitzero"`
	Removal   *api.Removal  `json:",omitempty"`
	// IsExpiry is set if no user has asked for the Removal, and so none would repeat it.
	IsExpiry bool `json:",omitempty"`
}

// removesStack reports whether the plan removes a whole stack.
func (p *rolloutPlan) removesStack() bool { return p.Removal != nil && p.Removal.All }

// startRollout adds the deployment's release, rollout and plan to d.history, in memory. The leader begins its work once
// the caller has stored that history. needsRollout is false if the stack is up to date and there is nothing to store.
func (s *Stacks) startRollout(d *deployment) (needsRollout bool, err error) {
	auth, err := s.sealRegistryAuth(d.req.Auth)
	if err != nil {
		return false, err
	}

	h := d.history
	now := time.Now().UTC()
	if len(h.Releases) == 0 && len(d.state.ownServices()) > 0 && d.steps.hasChanges() {
		// The stack was created by `stack deploy`, which records no releases. Record its services as the first release, so
		// that there is a release to roll back to.
		h.addRelease(api.Release{State: api.ReleaseDeployed, Time: now}, d.state.runningRelease())
	}

	// Plan the rollback now, while the history still describes the stack as it was before this deploy.
	storedPlan := &rolloutPlan{
		Steps:         d.steps,
		EndedTasks:    d.state.endedTasks(),
		Rollback:      d.planRollback(),
		ClaimToken:    d.req.Token,
		Auth:          auth,
		Timeout:       d.req.Timeout,
		PruneNetworks: d.req.PruneNetworks,
		CopyFirst:     d.copyFirst,
		Schedules:     d.target.release.Schedules,
	}

	changesServices := slices.ContainsFunc(d.steps, step.isResponsible)
	if changesServices {
		storedPlan.Baseline = d.baseline
		storedPlan.UpgradesDatabase = upgradesDatabase(d.state, d.steps)
	}

	supersedes := h.hasActiveRollout()
	if supersedes {
		h.setRolloutState(api.ReleaseSuperseded)
	}
	if len(d.req.ShownNotes) > 0 {
		h.ShownNotes = untrusted.First(d.req.ShownNotes, api.MaxShownNotes)
	}
	siteChanged := d.recordSite()
	number, releaseChanged := d.recordRelease(now)

	progress := newRollout(d.steps, storedPlan.EndedTasks)
	progress.observe(d.state, now)
	h.Rollout = &api.StackRollout{ID: object.NewID(), Release: number, State: api.ReleaseDeploying, Services: progress.toAPI(nil)}
	h.Rollout.CanRollBack = changesServices && storedPlan.Rollback != nil
	h.Rollout.Upgraded = d.upgradedServices()
	awaitCopies(h.Rollout, d.copyFirst.volumes())

	isNewRecord := h.Rev == 0
	recordChanged := isNewRecord || supersedes || siteChanged || releaseChanged
	hasWork := d.steps.hasChanges() || d.req.PruneNetworks || len(d.scheduleChanges) > 0
	allServicesReady := len(progress.pending()) == 0 && progress.failures() == nil
	if !recordChanged && !hasWork && allServicesReady {
		h.Rollout.State = api.ReleaseDeployed
		h.Rollout.Ready = true
		return false, nil
	}
	return true, h.setRolloutPlan(storedPlan)
}

// planRollback returns how to undo the deployment, or nil if no release of the stack has succeeded yet.
func (d *deployment) planRollback() *rollbackPlan {
	baseline := d.history.lastDeployedSpec()
	if baseline == nil {
		return nil
	}
	if d.history.isSettled() {
		// No release is half applied. Return to the services as they are now, including changes that users have made.
		baseline = d.state.runningRelease()
	} else {
		baseline = d.history.withUpgradedServices(d.state, d.superseded.appliedTo(*baseline))
	}

	rollback := newRollbackPlan(d.state, d.steps, d.history.withVerifiedServices(*baseline))
	rollback.Site = d.history.lastDeployedSite()
	return &rollback
}

// recordSite copies the release's site (the host and folder with the project's files) to the stack's record, and
// reports whether the record has changed.
func (d *deployment) recordSite() (changed bool) {
	site := d.target.release.StackSite
	if isRollbackRequest(d.req) && site.Home == "" {
		// The earlier release has recorded no site, so the stack keeps its current one.
		return false
	}

	oldSite := d.history.StackSite
	d.history.setSite(site)
	return !d.history.StackSite.Equal(oldSite)
}

// recordRelease adds the deployment's release to the history. It returns the release's number, and reports whether the
// history has changed.
func (d *deployment) recordRelease(now time.Time) (number int, changed bool) {
	h := d.history
	previous := h.lastDeployedSpec()
	spec := withImageTags(*d.target.release, previous, d.tagTime)

	if h.isSettled() && sameRelease(spec, previous) {
		// Deploying the same services again repeats the current release instead of adding one.
		changed = h.updateCurrentImages(spec.Images)
		return h.Current().Number, changed
	}

	revision := d.req.Revision
	revision.Branch = untrusted.Line(revision.Branch)
	revision.Subject = untrusted.Line(revision.Subject)
	release := api.Release{
		State:    api.ReleaseDeploying,
		Time:     now,
		Author:   d.req.Author,
		Revision: revision,
		From:     d.target.rollbackTo,
		Routes:   summarizeRouteChanges(previous, spec),

		Unverified: d.unverifiedServices(),
	}
	if d.target.rollbackTo != 0 {
		// A rollback runs the code of the earlier release, so it shows that release's git commit.
		release.Revision = h.release(d.target.rollbackTo).Revision
	}
	return h.addRelease(release, spec), true
}
