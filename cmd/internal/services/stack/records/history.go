package records

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// History is an in-memory copy of a stack's record: its releases (the numbered versions of the stack, oldest first) and
// its latest rollout. The methods change only the copy. SaveTxn turns the changes into a transaction.
type History struct {
	object.Stack
	// Specs holds the releases' specs by release number, once LoadSpecs has read them. A release that has ended without
	// success has no spec.
	Specs map[int]*api.ReleaseSpec

	UnsavedSpecs []int      // numbers of the releases whose specs SaveTxn must write
	PendingOps   []store.Op // further operations that SaveTxn must include
	// PendingConds must hold for PendingOps.
	PendingConds []store.Cond
	// SavesOnlySpecs makes SaveTxn leave the record as it is.
	SavesOnlySpecs bool
}

// NewHistory returns the history of a stack that was never deployed.
func NewHistory(name string) *History {
	return &History{Stack: object.Stack{Stack: api.Stack{Name: name}}}
}

// Release returns the release with the given number, or nil.
func (h *History) Release(number int) *api.Release {
	return xslices.Find(h.Releases, func(release *api.Release) bool { return release.Number == number })
}

// LatestRelease returns the newest release in any state, or the zero Release if there is none.
func (h *History) LatestRelease() api.Release {
	if len(h.Releases) == 0 {
		return api.Release{}
	}
	return h.Releases[len(h.Releases)-1]
}

// LastDeployedSpec returns the spec of the last successful release, or nil.
func (h *History) LastDeployedSpec() *api.ReleaseSpec {
	if current := h.Current(); current != nil {
		return h.Specs[current.Number]
	}
	return nil
}

// LastRoutes returns the names of the routes in the last successful release, also after the stack's removal.
func (h *History) LastRoutes() (names []string) {
	release := h.LastDeployedSpec()
	if release == nil {
		return h.LeftRoutes
	}
	for _, service := range release.Services {
		for _, route := range routing.Of(service.Spec) {
			names = append(names, route.Name())
		}
	}
	return names
}

// IsOperation reports whether h is the record of an operation, and not of a stack.
func (h *History) IsOperation() bool { return h.Rollout != nil && h.Rollout.Verb != "" }

// Key returns the record's key in the store.
func (h *History) Key() string {
	if h.IsOperation() {
		return object.KeyOperation + h.Rollout.ID
	}
	return object.KeyStack + h.Name
}

// PlanKey returns the key of the active rollout's plan.
func (h *History) PlanKey() string {
	if h.IsOperation() {
		return KeyOperationPlan + h.Rollout.ID
	}
	return KeyRolloutPlan + h.Name
}

// IsSettled reports whether the stack's services are free of changes from unfinished or failed releases.
func (h *History) IsSettled() bool {
	// Only the latest release matters: rolling it back also undoes the changes of unfinished releases before it.
	latest := h.LatestRelease()
	return latest.Number == 0 || latest.State == api.ReleaseDeployed || latest.State == api.ReleaseRolledBack
}

// LastDeployedSite returns the site of the last successful release. A site is the host (the stack's "home") and the
// folder that hold the project's files.
func (h *History) LastDeployedSite() api.StackSite {
	deployed := h.LastDeployedSpec()
	if !h.IsSettled() && deployed != nil && !h.isAtSite(deployed.StackSite) {
		// A later release, which has not succeeded, has moved the stack.
		return deployed.StackSite
	}
	// The record knows more than the release's spec does, such as whether earlier releases wrote to the site.
	site := h.StackSite
	if !h.IsSettled() && deployed != nil {
		site.GivenAttributes = deployed.GivenAttributes // the record's may be those of a later release
	}
	return site
}

// SetSite changes the stack's site.
func (h *History) SetSite(site api.StackSite) {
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

// SetGivenAttributes changes one service's entry in the stack's site.
func (h *History) SetGivenAttributes(service string, given api.GivenAttributes) {
	all := map[string]api.GivenAttributes{}
	maps.Copy(all, h.GivenAttributes) // a release may share that map
	all[service] = given
	if len(given) == 0 {
		delete(all, service)
	}
	h.GivenAttributes = all
}

// isAtSite reports whether the stack has the same host and folder as site.
func (h *History) isAtSite(site api.StackSite) bool {
	return site.Home == h.Home && site.Folder == h.Folder
}

// RollbackTarget returns the release that `stack rollback` returns to by default, or nil if there is none.
func (h *History) RollbackTarget() *api.Release {
	current := h.Current()
	if h.IsSettled() && current != nil {
		// The usual case: return to the working release before the current one.
		return h.lastVerifiedBefore(current.Number)
	}
	if target := h.LatestRelease().From; target != 0 {
		// The latest release is itself a rollback, and has not succeeded. Try that rollback again.
		return h.Release(target)
	}
	// The latest release has not succeeded, so return to the last release that has.
	return h.lastVerifiedBefore(h.LatestRelease().Number)
}

// AddRelease appends a release under the next number, and returns that number.
func (h *History) AddRelease(release api.Release, spec *api.ReleaseSpec) int {
	release.Number = h.LatestRelease().Number + 1
	h.Releases = append(h.Releases, release)
	h.SetSpec(release.Number, spec)
	return release.Number
}

// SetSpec sets a release's spec, and marks the spec as unsaved.
func (h *History) SetSpec(number int, spec *api.ReleaseSpec) {
	if h.Specs == nil {
		h.Specs = map[int]*api.ReleaseSpec{}
	}
	h.Specs[number] = spec
	if !slices.Contains(h.UnsavedSpecs, number) {
		h.UnsavedSpecs = append(h.UnsavedSpecs, number)
	}
}

// SetRolloutState sets the state of the rollout and of the release that it rolls out, and prunes old releases.
func (h *History) SetRolloutState(state api.ReleaseState) {
	h.Rollout.State = state
	h.Rollout.Copying = nil

	// A rollout may repeat a release that has already succeeded. Such a release keeps its state.
	if release := h.Release(h.Rollout.Release); release != nil && !release.State.Ended() {
		release.State = state
		if state != api.ReleaseDeployed {
			release.Error = h.Rollout.Error
		}
	}

	if state.Ended() {
		h.PendingOps = append(h.PendingOps, store.Op{Key: h.PlanKey(), Delete: true})
	}
	h.pruneReleases()
}

// pruneReleases keeps the last api.ReleasesKept successful releases, and at most as many other releases. The two groups
// are counted separately, so that failures never push out a release that a user could roll back to. Nor do unverified
// releases push out the last verified one.
func (h *History) pruneReleases() {
	lastVerified := h.lastVerifiedBefore(h.LatestRelease().Number)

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
		if !keepSpec && h.Specs[release.Number] != nil {
			delete(h.Specs, release.Number)
			h.PendingOps = append(h.PendingOps, store.Op{Key: object.ReleaseKey(h.Name, release.Number), Delete: true})
		}
	}

	slices.Reverse(kept)
	h.Releases = kept
}

// OnlyNamesProject reports whether the record is a removed stack's, and says no more than whose volumes it has left, and its home.
func (h *History) OnlyNamesProject() bool {
	return h.Source != "" && h.Rollout == nil && len(h.Releases) == 0 && !h.WritesHostPaths && len(h.Left) == 0
}

// isVerified reports whether a release has succeeded, and all of its services have run.
func isVerified(release api.Release) bool {
	return release.State == api.ReleaseDeployed && !HasUnverified(release)
}

// HasUnverified reports whether a release has services that no deploy has found working.
func HasUnverified(release api.Release) bool { return len(release.Unverified) > 0 }

// lastVerifiedBefore returns the last verified release with a lower number, or nil.
func (h *History) lastVerifiedBefore(number int) *api.Release {
	older := xslices.Filter(h.Releases, func(release api.Release) bool { return release.Number < number && isVerified(release) })
	return api.Stack{Releases: older}.Current()
}

// leavesVolumes reports whether a known project has given the stack volumes. It needs the releases' specs.
//
// A removed stack's volumes still belong to the project that has deployed it. So its record goes on naming that project, and another
// of the same name is refused as it was while the stack ran.
func (h *History) leavesVolumes() bool {
	for _, release := range h.Specs {
		if len(storage.DeclaredVolumes(release, h.Name)) > 0 {
			return h.Source != ""
		}
	}
	return h.OnlyNamesProject()
}
