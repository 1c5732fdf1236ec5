package stack

import (
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. A release's spec holds the specs of its services. The current release is the last that has succeeded.

// history is an in-memory copy of a stack's record: its releases (the numbered versions of the stack, oldest first) and
// its latest rollout. The methods change only the copy. saveTxn turns the changes into a transaction.
type history struct {
	object.Stack
	// specs holds the releases' specs by release number, once loadSpecs has read them. A release that has ended without
	// success has no spec.
	specs map[int]*api.ReleaseSpec

	unsavedSpecs []int      // numbers of the releases whose specs saveTxn must write
	pendingOps   []store.Op // further operations that saveTxn must include
	// pendingConds must hold for pendingOps.
	pendingConds []store.Cond
}

// newHistory returns the history of a stack that was never deployed.
func newHistory(name string) *history {
	return &history{Stack: object.Stack{Stack: api.Stack{Name: name}}}
}

// release returns the release with the given number, or nil.
func (h *history) release(number int) *api.Release {
	return find(h.Releases, func(release *api.Release) bool { return release.Number == number })
}

// latestRelease returns the newest release in any state, or the zero Release if there is none.
func (h *history) latestRelease() api.Release {
	if len(h.Releases) == 0 {
		return api.Release{}
	}
	return h.Releases[len(h.Releases)-1]
}

// lastDeployedSpec returns the spec of the last successful release, or nil.
func (h *history) lastDeployedSpec() *api.ReleaseSpec {
	if current := h.Current(); current != nil {
		return h.specs[current.Number]
	}
	return nil
}

// hasActiveRollout reports whether a rollout is in progress.
func (h *history) hasActiveRollout() bool { return h.Rollout != nil && !h.Rollout.State.Ended() }

// isOperation reports whether h is the record of an operation, and not of a stack.
func (h *history) isOperation() bool { return h.Rollout != nil && h.Rollout.Verb != "" }

// key returns the record's key in the store.
func (h *history) key() string {
	if h.isOperation() {
		return keyOperation + h.Rollout.ID
	}
	return object.KeyStack + h.Name
}

// planKey returns the key of the active rollout's plan.
func (h *history) planKey() string {
	if h.isOperation() {
		return keyOperationPlan + h.Rollout.ID
	}
	return keyRolloutPlan + h.Name
}

// isSettled reports whether the stack's services are free of changes from unfinished or failed releases.
func (h *history) isSettled() bool {
	// Only the latest release matters: rolling it back also undoes the changes of unfinished releases before it.
	latest := h.latestRelease()
	return latest.Number == 0 || latest.State == api.ReleaseDeployed || latest.State == api.ReleaseRolledBack
}

// lastDeployedSite returns the site of the last successful release. A site is the host (the stack's "home") and the
// folder that hold the project's files.
func (h *history) lastDeployedSite() api.StackSite {
	deployed := h.lastDeployedSpec()
	if !h.isSettled() && deployed != nil && !h.isAtSite(deployed.StackSite) {
		// A later release, which has not succeeded, has moved the stack.
		return deployed.StackSite
	}
	// The record knows more than the release's spec does, such as whether earlier releases wrote to the site.
	return h.StackSite
}

// setSite changes the stack's site.
func (h *history) setSite(site api.StackSite) {
	if h.WritesHostPaths && h.isAtSite(site) {
		// The files that earlier releases wrote are still there, even if the new release writes none.
		site.WritesHostPaths = true
	}
	if site.Repository.FirstCommit == "" && site.Repository.Origin != "" && site.Repository.Origin == h.Repository.Origin {
		// A shallow clone does not know its repository's first commit.
		site.Repository.FirstCommit = h.Repository.FirstCommit
	}
	h.StackSite = site
}

// isAtSite reports whether the stack has the same host and folder as site.
func (h *history) isAtSite(site api.StackSite) bool {
	return site.Home == h.Home && site.Folder == h.Folder
}

// rollbackTarget returns the release that `stack rollback` returns to by default, or nil if there is none.
func (h *history) rollbackTarget() *api.Release {
	current := h.Current()
	if h.isSettled() && current != nil {
		// The usual case: return to the working release before the current one.
		return h.lastVerifiedBefore(current.Number)
	}
	if target := h.latestRelease().From; target != 0 {
		// The latest release is itself a rollback, and has not succeeded. Try that rollback again.
		return h.release(target)
	}
	// The latest release has not succeeded, so return to the last release that has.
	return h.lastVerifiedBefore(h.latestRelease().Number)
}

// addRelease appends a release under the next number, and returns that number.
func (h *history) addRelease(release api.Release, spec *api.ReleaseSpec) int {
	release.Number = h.latestRelease().Number + 1
	h.Releases = append(h.Releases, release)
	h.setSpec(release.Number, spec)
	return release.Number
}

// setSpec sets a release's spec, and marks the spec as unsaved.
func (h *history) setSpec(number int, spec *api.ReleaseSpec) {
	if h.specs == nil {
		h.specs = map[int]*api.ReleaseSpec{}
	}
	h.specs[number] = spec
	if !slices.Contains(h.unsavedSpecs, number) {
		h.unsavedSpecs = append(h.unsavedSpecs, number)
	}
}

// setRolloutPlan sets the plan that the leader is to execute.
func (h *history) setRolloutPlan(p *rolloutPlan) error {
	put, err := object.Pack(h.planKey(), p)
	if err != nil {
		return err
	}

	// If this rollout supersedes another, setRolloutState has queued a deletion of the same key.
	h.pendingOps = slices.DeleteFunc(h.pendingOps, func(op store.Op) bool { return op.Key == put.Key })
	h.pendingOps = append(h.pendingOps, put)
	return nil
}

// setRolloutState sets the state of the rollout and of the release that it rolls out, and prunes old releases.
func (h *history) setRolloutState(state api.ReleaseState) {
	h.Rollout.State = state
	h.Rollout.Copying = nil

	// A rollout may repeat a release that has already succeeded. Such a release keeps its state.
	if release := h.release(h.Rollout.Release); release != nil && !release.State.Ended() {
		release.State = state
		if state != api.ReleaseDeployed {
			release.Error = h.Rollout.Error
		}
	}

	if state.Ended() {
		h.pendingOps = append(h.pendingOps, store.Op{Key: h.planKey(), Delete: true})
		for _, name := range h.Rollout.Stacks {
			h.pendingOps = append(h.pendingOps, store.Op{Key: keyTurn + name, Delete: true})
		}
	}
	h.pruneReleases()
}

// pruneReleases keeps the last api.ReleasesKept successful releases, and at most as many other releases. The two groups
// are counted separately, so that failures never push out a release that a user could roll back to. Nor do unverified
// releases push out the last verified one.
func (h *history) pruneReleases() {
	lastVerified := h.lastVerifiedBefore(h.latestRelease().Number)

	var kept []api.Release
	var successes, others int
	for _, release := range slices.Backward(h.Releases) {
		succeeded := release.State == api.ReleaseDeployed
		if succeeded {
			successes++
		} else {
			others++
		}

		isLastVerified := lastVerified != nil && release.Number == lastVerified.Number
		keepEntry := isLastVerified || successes <= api.ReleasesKept && (succeeded || others <= api.ReleasesKept)
		if keepEntry {
			kept = append(kept, release)
		}

		// Nobody can roll back to a release that has ended without success, so its spec is not needed.
		keepSpec := keepEntry && (succeeded || !release.State.Ended())
		if !keepSpec && h.specs[release.Number] != nil {
			delete(h.specs, release.Number)
			h.pendingOps = append(h.pendingOps, store.Op{Key: object.ReleaseKey(h.Name, release.Number), Delete: true})
		}
	}

	slices.Reverse(kept)
	h.Releases = kept
}
