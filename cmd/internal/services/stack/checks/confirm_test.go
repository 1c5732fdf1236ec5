package checks

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func deploymentOf(state *planning.State, req api.StackDeploy) *planning.Deployment {
	d := &planning.Deployment{Req: req, History: records.NewHistory(state.Name), State: state}
	d.Target, _ = planning.ResolveTarget(state, d.History, req)
	d.Steps = planning.NewPlan(state, req.Spec, req.Remove)
	return d
}

func TestShallowCloneKeepsTheFirstCommit(t *testing.T) {
	for origin, want := range map[string]string{"alice/shop": "a1", "bob/shop": ""} {
		var h records.History
		h.Repository = api.Repository{FirstCommit: "a1", Origin: "alice/shop"}
		if h.SetSite(api.StackSite{Repository: api.Repository{Origin: origin}}); h.Repository.FirstCommit != want {
			t.Errorf("after a deploy from %s, the repository is %+v", origin, h.Repository)
		}
	}
}

func TestOtherSourceIsNotedWithoutARepository(t *testing.T) {
	for repository, count := range map[api.Repository]int{{}: 1, {FirstCommit: "a1"}: 0} {
		c := dataCheck{newSite: api.StackSite{Source: "desk:/shop"}}
		c.Site = api.StackSite{Source: "laptop:/shop", Repository: repository}
		d := deploymentOf(stackOf(swarm.TaskStateRunning, want("web")), api.StackDeploy{Spec: releaseOf(want("web", withEnv("A=1")))})
		if c.noteOtherSource(d.Steps); len(c.notes) != count {
			t.Errorf("with %+v, the notes are %q", repository, c.notes)
		}
	}
}
