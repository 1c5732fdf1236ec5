package stack

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. The stack's history keeps earlier releases for rollbacks, so their objects must stay.

// garbage holds the IDs of the secrets, configs and networks that a stack no longer needs.
type garbage struct{ secrets, configs, networks []string }

// findGarbage returns the objects that deploys have created for the stack, and that neither a service nor a release in
// the stack's history refers to.
func findGarbage(state *clusterState, h *history) garbage {
	inUse := referencesInUse(state, h)

	unusedIDs := func(kind objectKind, candidates []secretOrConfig) []string {
		var ids []string
		for _, candidate := range candidates {
			// A secret or config that a user has created is never garbage, even if it has the stack's label.
			createdByDeploy := state.owns(candidate.Labels) && api.IsDeployedFile(candidate.Labels)
			if createdByDeploy && !inUse[objectRef{kind, candidate.Name}] {
				ids = append(ids, candidate.id)
			}
		}
		return ids
	}
	unused := garbage{secrets: unusedIDs(kindSecret, state.secrets), configs: unusedIDs(kindConfig, state.configs)}

	for _, n := range state.networks {
		if state.owns(n.Spec.Labels) && !inUse[objectRef{kindNetwork, n.Spec.Name}] {
			unused.networks = append(unused.networks, n.ID)
		}
	}
	return unused
}

// referencesInUse returns the set of objects that any service in the cluster, or any release in h, refers to.
func referencesInUse(state *clusterState, h *history) map[objectRef]bool {
	inUse := map[objectRef]bool{}
	mark := func(spec swarm.ServiceSpec) {
		for _, ref := range referencesOf(state.withNetworkNames(spec)) {
			inUse[ref] = true
		}
	}

	for _, service := range state.services {
		mark(service.Spec)
		if service.PreviousSpec != nil {
			// A single service can be rolled back to its previous spec.
			mark(*service.PreviousSpec)
		}
	}
	for _, release := range h.specs {
		for _, service := range release.Services {
			mark(service.Spec)
		}
	}
	return inUse
}

// collectGarbage removes the stack's unused secrets, configs and networks at the end of a rollout.
func (r *rolloutRunner) collectGarbage(ctx context.Context, state *clusterState, h *history) error {
	if err := r.loadSecretsAndConfigs(ctx, state); err != nil {
		return err
	}
	unused := findGarbage(state, h)

	// Remove nothing once another client has claimed (locked) the stack for the next deploy. The objects which that
	// client creates are in no release yet, so they look like garbage.
	requireNoOtherDeploy := func(ctx context.Context, _ bool) (store.Txn, error) {
		claim, claimUnchanged, err := r.loadClaim(ctx, r.stackName)
		if err == nil && claim.Token != "" && claim.Token != r.plan.ClaimToken {
			err = errStackChanged
		}
		return store.Txn{If: []store.Cond{claimUnchanged, h.ifUnchanged()}}, err
	}

	// Errors are ignored. The daemon refuses to remove an object that a replica still uses, and the next rollout tries again.
	guarded := r.Services.WithGuard(requireNoOtherDeploy).Contents()
	for _, id := range unused.secrets {
		_ = guarded.SecretRemove(ctx, id)
	}
	for _, id := range unused.configs {
		_ = guarded.ConfigRemove(ctx, id)
	}

	if r.plan.PruneNetworks && h.Rollout.State == api.ReleaseDeployed {
		for _, id := range unused.networks {
			// NetworkRemove takes no conditions, so check the claim just before each call.
			if _, err := requireNoOtherDeploy(ctx, store.ReadFromLeader); err == nil {
				_ = r.Networks.NetworkRemove(ctx, id)
			}
		}
	}
	return nil
}
