package planning

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

func specWithSecret(version string, changes ...func(*api.ReleaseService)) swarm.ServiceSpec {
	spec := want("web", changes...).Spec
	spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: version, SecretName: "key"}}
	return spec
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
		p := &StepProgress{Step: Step{ID: "web", ReleaseService: api.ReleaseService{Spec: service.Spec}}, Begun: true}
		p.recordContentStep(c.verdict, &service)
		if p.Done != c.isDone || (p.Failed != nil) != c.fails {
			t.Errorf("%s: done is %t, and the failure %v", c.verdict.Code, p.Done, p.Failed)
		}
		if r := (&Rollout{Services: []*StepProgress{p}}); r.StuckUpdate(&State{Services: []swarm.Service{service}}) == "" {
			t.Errorf("%s: an unfinished update counts as a success", c.verdict.Code)
		}
	}
}
