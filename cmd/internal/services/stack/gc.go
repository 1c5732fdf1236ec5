package stack

import (
	"context"
	"maps"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// garbage is what a stack no longer needs, by ID.
type garbage struct{ secrets, configs, networks []string }

// garbageOf returns what deploys have made, and neither a service nor a kept release refers to. A service may be rolled back by
// itself, so its previous spec counts.
func garbageOf(s *clusterState, h *history) (g garbage) {
	needed := map[resource]bool{}
	need := func(spec swarm.ServiceSpec) {
		for _, r := range resourcesOf(s.withNetworkNames(spec)) {
			needed[r] = true
		}
	}

	for _, v := range s.services {
		if need(v.Spec); v.PreviousSpec != nil {
			need(*v.PreviousSpec)
		}
	}
	for r := range maps.Values(h.specs) {
		for _, v := range r.Services {
			need(v.Spec)
		}
	}

	spare := func(kind string, files []file) (ids []string) {
		for _, f := range files {
			if s.owns(f.Labels) && f.Labels[api.LabelDeploy] == api.RoleFile && !needed[resource{kind, f.Name}] {
				ids = append(ids, f.id)
			}
		}
		return ids
	}
	g.secrets, g.configs = spare("secret", s.secrets), spare("config", s.configs)

	for _, n := range s.networks {
		if s.owns(n.Spec.Labels) && !needed[resource{"network", n.Spec.Name}] {
			g.networks = append(g.networks, n.ID)
		}
	}
	return g
}

// collect removes a stack's garbage, unless another client has claimed it: what that one has created is in no release yet.
// What a replica still uses is refused, and waits for the next rollout.
func (p *rolloutRunner) collect(ctx context.Context, s *clusterState, h *history) error {
	if err := p.loadSecretsAndConfigs(ctx, s); err != nil {
		return err
	}

	undisturbed := func(ctx context.Context, _ bool) (store.Txn, error) {
		c, unchanged, err := p.loadClaim(ctx, p.name)
		if err == nil && c.Token != "" && c.Token != p.plan.Token {
			err = errOvertaken
		}
		return store.Txn{If: []store.Cond{unchanged, h.unchanged()}}, err
	}

	g, services := garbageOf(s, h), p.Services.Within(undisturbed)
	for _, id := range g.secrets {
		_ = services.SecretRemove(ctx, id)
	}
	for _, id := range g.configs {
		_ = services.ConfigRemove(ctx, id)
	}

	for _, id := range g.networks {
		if !p.plan.PruneNetworks || h.Rollout.State != api.ReleaseDeployed {
			break
		}
		if _, err := undisturbed(ctx, true); err == nil {
			_ = p.Networks.NetworkRemove(ctx, id)
		}
	}
	return nil
}
