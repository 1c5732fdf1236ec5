package execution

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestEveryRollbackWaitsForAnOrdinaryStart(t *testing.T) {
	db := swarm.Service{ID: "db", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "shop_db"}}}
	state := &planning.State{Services: []swarm.Service{db}, ReplicaCounts: map[string]api.ReplicaCount{db.ID: {StartingOnData: true}}}
	failure := &planning.ServiceError{Service: "shop_web", Code: api.VerdictPaused}
	replacementIn := func(state swarm.UpdateState) *object.Replacement {
		replacement := &object.Replacement{}
		replacement.State = state
		return replacement
	}

	for name, tc := range map[string]struct {
		rollback *planning.RollbackPlan
		content  *object.Replacement
		waits    bool
	}{
		"a deploy":                    {rollback: &planning.RollbackPlan{}, waits: true},
		"a secret's update":           {content: replacementIn(swarm.UpdateStateUpdating), waits: true},
		"the rollback of that update": {content: replacementIn(swarm.UpdateStateRollbackStarted)},
		"a plan without a way back":   {},
	} {
		step := planning.Step{Action: api.ActionUpdate, ReleaseService: api.ReleaseService{Spec: db.Spec}}
		step.Edit.Content = tc.content
		plan := &planning.RolloutPlan{Steps: planning.Plan{step}, Rollback: tc.rollback}
		r := &rolloutRunner{plan: plan, rollout: planning.NewRollout(plan.Steps, nil)}
		r.rollout.Services[0].Begun = true

		var failedAt time.Time
		if waits := r.delaysRollback(state, failure, failedAt); waits != tc.waits {
			t.Errorf("%s waits: %t", name, waits)
		}
		if r.delaysRollback(state, failure, failedAt.Add(ordinaryStart)) {
			t.Errorf("%s waits for longer than an ordinary start", name)
		}
	}
}
