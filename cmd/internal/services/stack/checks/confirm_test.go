package checks

import (
	"strings"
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

func TestDataOfAServiceOutsideOfStacks(t *testing.T) {
	outsideStacks := func(s *api.ReleaseService) { delete(s.Spec.Labels, api.LabelStack) }
	legacy := swarm.Service{Spec: want("legacy", withData, outsideStacks).Spec}
	db := want("db", withData).Spec

	state := &planning.State{Name: "shop", Services: []swarm.Service{legacy}}
	if hazards := SharedData(state, db); len(hazards) != 1 || !strings.Contains(hazards[0].Text, "as service legacy does") {
		t.Errorf("a stack begins to share: %+v", hazards)
	}
	state.Services = append(state.Services, swarm.Service{Spec: db})
	if hazards := SharedData(state, db); len(hazards) > 0 {
		t.Errorf("a stack shares already: %+v", hazards)
	}
	state = &planning.State{Services: []swarm.Service{legacy}}
	if hazards := SharedData(state, want("tool", withData, outsideStacks).Spec); len(hazards) > 0 {
		t.Errorf("both are outside of stacks: %+v", hazards)
	}
}

func TestOnlyAnUnnamedProjectIsAdvisedToAddItsName(t *testing.T) {
	for _, isUnnamed := range []bool{true, false} {
		req := api.StackDeploy{Spec: releaseOf(want("web")), StackData: api.StackData{IsOtherProject: true, IsNamedAfterFolder: isUnnamed}}
		if text := OtherProject(deploymentOf(stackOf(swarm.TaskStateRunning), req))[0].Text; strings.Contains(text, "add -p shop") != isUnnamed {
			t.Error(text)
		}
	}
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
