package planning

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// garbage holds the IDs of the secrets, configs and networks that a stack no longer needs.
type garbage struct{ Secrets, Configs, Networks []string }

// FindGarbage returns the objects that deploys have created for the stack, and that neither a service nor a release in
// the stack's history refers to.
func FindGarbage(state *State, h *records.History) garbage {
	inUse := referencesInUse(state, h)

	unusedIDs := func(kind ObjectKind, candidates []SecretOrConfig) []string {
		var ids []string
		for _, candidate := range candidates {
			// A secret or config that a user has created is never garbage, even if it has the stack's label.
			createdByDeploy := state.Owns(candidate.Labels) && api.IsDeployedFile(candidate.Labels)
			if createdByDeploy && !inUse[ObjectRef{kind, candidate.Name}] {
				ids = append(ids, candidate.ID)
			}
		}
		return ids
	}
	unused := garbage{Secrets: unusedIDs(KindSecret, state.Secrets), Configs: unusedIDs(KindConfig, state.Configs)}

	for _, n := range state.Networks {
		if state.Owns(n.Spec.Labels) && !inUse[ObjectRef{KindNetwork, n.Spec.Name}] {
			unused.Networks = append(unused.Networks, n.ID)
		}
	}
	return unused
}

// referencesInUse returns the set of objects that any service in the cluster, or any release in h, refers to.
func referencesInUse(state *State, h *records.History) map[ObjectRef]bool {
	inUse := map[ObjectRef]bool{}
	mark := func(spec swarm.ServiceSpec) {
		for _, ref := range ReferencesOf(state.WithNetworkNames(spec)) {
			inUse[ref] = true
		}
	}

	for _, service := range state.Services {
		mark(service.Spec)
		if service.PreviousSpec != nil {
			// A single service can be rolled back to its previous spec.
			mark(*service.PreviousSpec)
		}
	}
	for _, release := range h.Specs {
		for _, service := range release.Services {
			mark(service.Spec)
		}
	}
	return inUse
}
