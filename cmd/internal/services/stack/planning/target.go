package planning

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// Target is the state that a request to deploy or roll back wants a stack to reach.
type Target struct {
	// Release has all of the stack's services. It is recorded in the stack's history.
	Release *api.ReleaseSpec
	// ToApply has only the services that the request acts on. The plan is computed from it.
	ToApply *api.ReleaseSpec
	// ToRemove names the services to remove.
	ToRemove []string
	// RollbackTo is the number of the earlier release that a rollback returns to. It is 0 in a deploy.
	RollbackTo int
	// HasLooserFiles is set if the request leaves a service different from its files, and the running release's files describe that service.
	HasLooserFiles bool
	// Notes are shown to the user with the plan.
	Notes []string
}

// IsRollbackRequest reports whether a request asks for an earlier release, instead of bringing a new one.
func IsRollbackRequest(req api.StackDeploy) bool { return req.Spec == nil }

// ResolveTarget works out which services a request wants to run and to remove.
func ResolveTarget(state *State, h *records.History, req api.StackDeploy) (Target, error) {
	if IsRollbackRequest(req) {
		return resolveRollbackTarget(state, h, req)
	}

	release := withUntouchedServices(state, *req.Spec, req.Remove, h.LastDeployedSpec())
	completeSite(release, h.StackSite, func(name string) bool {
		return req.Spec.Service(name) == nil || req.Limits.NoRecreate && state.Service(name) != nil
	})
	return Target{Release: release, ToApply: req.Spec, ToRemove: req.Remove}, nil
}

// resolveRollbackTarget returns the target for a rollback to the release req.To. The number 0 selects the previous release.
func resolveRollbackTarget(state *State, h *records.History, req api.StackDeploy) (Target, error) {
	earlier, err := findRollbackRelease(state, h, req.To)
	if err != nil {
		return Target{}, err
	}
	release := atPresentHome(state, h.Specs[earlier.Number], h.Home)
	release = pinnedToData(release, state.BindState)
	release = withPresentFiles(state, *release, req.KeepFiles)

	// The rollback removes the services that were added since the earlier release.
	current := state.RunningRelease()
	if h.IsSettled() {
		// No release is half applied, so any service outside the last successful release was not created by a deploy.
		// Such a service stays.
		current = h.LastDeployedSpec()
	}
	toRemove := missingServices(current, release)

	// A one-shot service runs once to completion, as a database migration does. A rollback must not repeat it.
	toApply, notRun := withOneShotsStopped(state, release)
	var notes []string
	for _, name := range notRun {
		notes = append(notes, name+" is a one-shot service. It does not run again, and what it did is not undone.")
	}

	return Target{Release: release, ToApply: toApply, ToRemove: toRemove, RollbackTo: earlier.Number, Notes: notes}, nil
}

// findRollbackRelease returns the successful release that a rollback asks for, or an error for the user.
func findRollbackRelease(state *State, h *records.History, number int) (*api.Release, error) {
	name := state.Name
	if len(h.Releases) == 0 {
		if len(state.OwnServices()) == 0 {
			return nil, apierror.Invalid("nothing found in stack: %s", name)
		}
		return nil, apierror.Invalid("stack %s was not made by minictl deploy: roll its services back with minictl service rollback", name)
	}

	release := h.RollbackTarget()
	if number != 0 {
		release = h.Release(number)
	}

	switch {
	case release == nil && number == 0 && slices.ContainsFunc(h.Releases[:len(h.Releases)-1], records.HasUnverified):
		return nil, apierror.Invalid("stack %s has no earlier release whose services have all run: see minictl stack history %[1]s, and use --to", name)
	case release == nil && number == 0:
		return nil, apierror.Invalid("stack %s has no earlier release", name)
	case release == nil:
		return nil, apierror.Invalid("stack %s has no release %d: minictl stack history %[1]s lists those that are kept", name, number)
	case release.State != api.ReleaseDeployed:
		return nil, apierror.Invalid("release %d of %s has not succeeded: choose one that minictl stack history %[2]s lists as deployed",
			release.Number, name)
	}
	return release, nil
}
