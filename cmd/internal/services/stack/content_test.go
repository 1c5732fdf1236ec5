package stack

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

func specWithSecret(version string, changes ...func(*api.ReleaseService)) swarm.ServiceSpec {
	spec := want("web", changes...).Spec
	spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: version, SecretName: "key"}}
	return spec
}

func TestWhichServicesGetAVersion(t *testing.T) {
	const forwards, backwards = swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted
	for name, c := range map[string]struct {
		direction, status swarm.UpdateState
		version           string
		previous          swarm.ServiceSpec
		isStartingOnData  bool
		want              string
	}{
		"behind":                   {direction: forwards, version: "old", want: "write"},
		"up to date":               {direction: forwards, version: "new", status: "completed"},
		"on its way":               {direction: forwards, version: "new", status: "updating", want: "watch"},
		"failed unseen":            {direction: forwards, version: "new", status: "paused", want: "watch"},
		"in another update":        {forwards, "updating", "old", specWithSecret("old", imageOf("app:0")), false, "wait"},
		"on its way to older data": {forwards, "updating", "newish", specWithSecret("old"), false, "write"},
		"starting on its data":     {backwards, "updating", "new", specWithSecret("old"), true, "keep"},
		"crashing on its data":     {backwards, "paused", "new", specWithSecret("old"), true, "write"},
	} {
		record := &object.Replacement{Replacement: api.Replacement{ID: "new", State: c.direction}, Noun: "secret", Name: "key", Former: "old"}
		service := swarm.Service{ID: "web", Spec: specWithSecret(c.version), UpdateStatus: &swarm.UpdateStatus{State: c.status}}
		state := &clusterState{services: []swarm.Service{service, {Spec: want("bystander").Spec}}}
		state.stored = map[string]*object.Service{"web": {Spec: service.Spec, Previous: &c.previous, Update: service.UpdateStatus}}
		state.replicaCounts = map[string]api.ReplicaCount{"web": {StartingOnData: c.isStartingOnData}}

		steps, isWaiting := contentSteps(state, record)
		var got string
		switch {
		case len(steps) == 1 && steps[0].Edit.Writes:
			got = "write"
		case len(steps) > 0:
			got = "watch"
		case isWaiting:
			got = "wait"
		case slices.Equal(record.Kept, []string{"web"}):
			got = "keep"
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyFaultsOfTheContentRollItBack(t *testing.T) {
	exit := func(cause replica.Cause) *verdict.Failure { return &verdict.Failure{Run: replica.Run{Cause: cause}} }
	for _, c := range []struct {
		verdict       verdict.Verdict
		isDone, fails bool
	}{
		{verdict.Verdict{State: api.VerdictFailed, Code: api.VerdictMissingReplicas}, true, false},
		{verdict.Verdict{State: api.VerdictFailed, Code: api.VerdictUnschedulable}, true, false},
		{verdict.Verdict{State: api.VerdictConverging, Code: api.VerdictBlocked}, true, false},
		{verdict.Verdict{State: api.VerdictFailed, Code: api.VerdictStopped, Failure: exit(replica.Completed)}, false, false},
		{verdict.Verdict{State: api.VerdictConverging, Code: api.VerdictStarting}, false, false},
		{verdict.Verdict{State: api.VerdictFailed, Code: api.VerdictCrashLoop, Failure: exit(replica.Crashed)}, false, true},
		{verdict.Verdict{State: api.VerdictFailed, Code: api.VerdictSuperseded}, false, true},
	} {
		service := swarm.Service{ID: "web", Spec: specWithSecret("new"), UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}}
		p := &stepProgress{step: step{ID: "web", ReleaseService: api.ReleaseService{Spec: service.Spec}}, begun: true}
		p.recordContentStep(c.verdict, &service)
		if p.done != c.isDone || (p.failed != nil) != c.fails {
			t.Errorf("%s: done is %t, and the failure %v", c.verdict.Code, p.done, p.failed)
		}
		if r := (&rollout{services: []*stepProgress{p}}); r.stuckUpdate(&clusterState{services: []swarm.Service{service}}) == "" {
			t.Errorf("%s: an unfinished update counts as a success", c.verdict.Code)
		}
	}
}
