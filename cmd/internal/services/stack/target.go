package stack

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// A release is one numbered version of a stack's services. A stack's history lists its releases.

// deployTarget is the state that a request to deploy or roll back wants a stack to reach.
type deployTarget struct {
	// release has all of the stack's services. It is recorded in the stack's history.
	release *api.ReleaseSpec
	// toApply has only the services that the request acts on. The plan is computed from it.
	toApply *api.ReleaseSpec
	// toRemove names the services to remove.
	toRemove []string
	// rollbackTo is the number of the earlier release that a rollback returns to. It is 0 in a deploy.
	rollbackTo int
	// notes are shown to the user with the plan.
	notes []string
}

// isRollbackRequest reports whether a request asks for an earlier release, instead of bringing a new one.
func isRollbackRequest(req api.StackDeploy) bool { return req.Spec == nil }

// resolveTarget works out which services a request wants to run and to remove.
func resolveTarget(state *clusterState, h *history, req api.StackDeploy) (deployTarget, error) {
	if isRollbackRequest(req) {
		return resolveRollbackTarget(state, h, req)
	}

	release := withUntouchedServices(state, *req.Spec, req.Remove, h.lastDeployedSpec())
	completeSite(release, h.StackSite, func(name string) bool {
		return req.Spec.Service(name) == nil || req.Limits.NoRecreate && state.service(name) != nil
	})
	return deployTarget{release: release, toApply: req.Spec, toRemove: req.Remove}, nil
}

// resolveRollbackTarget returns the target for a rollback to the release req.To. The number 0 selects the previous release.
func resolveRollbackTarget(state *clusterState, h *history, req api.StackDeploy) (deployTarget, error) {
	earlier, err := findRollbackRelease(state, h, req.To)
	if err != nil {
		return deployTarget{}, err
	}
	release := atPresentHome(state, h.specs[earlier.Number], h.Home)
	release = pinnedToData(release, state.bindState)
	release = withPresentFiles(state, *release, req.KeepFiles)

	// The rollback removes the services that were added since the earlier release.
	current := state.runningRelease()
	if h.isSettled() {
		// No release is half applied, so any service outside the last successful release was not created by a deploy.
		// Such a service stays.
		current = h.lastDeployedSpec()
	}
	toRemove := missingServices(current, release)

	// A one-shot service runs once to completion, as a database migration does. A rollback must not repeat it.
	toApply, notRun := withOneShotsStopped(state, release)
	var notes []string
	for _, name := range notRun {
		notes = append(notes, name+" is a one-shot service. It does not run again, and what it did is not undone.")
	}

	return deployTarget{release: release, toApply: toApply, toRemove: toRemove, rollbackTo: earlier.Number, notes: notes}, nil
}

// findRollbackRelease returns the successful release that a rollback asks for, or an error for the user.
func findRollbackRelease(state *clusterState, h *history, number int) (*api.Release, error) {
	name := state.name
	if len(h.Releases) == 0 {
		if len(state.ownServices()) == 0 {
			return nil, apierror.Invalid("nothing found in stack: %s", name)
		}
		return nil, apierror.Invalid("stack %s was not made by minictl deploy: roll its services back with minictl service rollback", name)
	}

	release := h.rollbackTarget()
	if number != 0 {
		release = h.release(number)
	}

	switch {
	case release == nil && number == 0 && slices.ContainsFunc(h.Releases[:len(h.Releases)-1], hasUnverified):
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

// checkImagesExist refuses a rollback to a release whose built images are gone, as when the hosts were short of disk space.
func (s *Stacks) checkImagesExist(ctx context.Context, state *clusterState, target deployTarget) error {
	if target.rollbackTo == 0 || s.IsImageLost == nil {
		return nil
	}

	for _, service := range target.toApply.Services {
		ref := service.Image()
		isInUse := slices.ContainsFunc(state.ownServices(), func(present swarm.Service) bool { return present.Spec.TaskTemplate.ContainerSpec.Image == ref })
		if img := target.release.Image(ref); img != nil && img.IsBuilt() && !isInUse && s.IsImageLost(ctx, ref) {
			return apierror.Conflict("no host has the image %s of release %d any more, perhaps for lack of disk space: "+
				"choose a later release from minictl stack history %s, or deploy that version's files again", api.ShortImage(ref), target.rollbackTo, state.name)
		}
	}
	return nil
}
