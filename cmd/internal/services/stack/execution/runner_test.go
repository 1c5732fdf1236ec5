package execution

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func TestStateTellsStoppedDaemonFromDeadHost(t *testing.T) {
	state, err := newExecutor().Cluster.Load(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	if got := state.Node("node1").Status.State; got != swarm.NodeStateUnknown {
		t.Errorf("the host is %s", got)
	}
}

func TestRolloutFailsWithoutItsPlan(t *testing.T) {
	damage := store.Op{Key: records.KeyRolloutPlan + "shop", Value: []byte("?")}
	for name, planOps := range map[string][]store.Op{"missing": nil, "damaged": {damage}} {
		for _, phase := range []api.ReleaseState{api.ReleaseDeploying, api.ReleaseRollingBack} {
			executor := newExecutor()
			h := records.NewHistory("shop")
			number := h.AddRelease(api.Release{State: phase}, &api.ReleaseSpec{})
			h.Rollout = &api.StackRollout{ID: "rollout1", Release: number, State: phase}
			h.PendingOps = planOps
			txn, err := h.SaveTxn()
			if err != nil {
				t.Fatal(err)
			}
			if _, err := executor.store().Txn(t.Context(), txn); err != nil {
				t.Fatal(err)
			}

			runner := &rolloutRunner{Executor: executor, stackName: "shop", rolloutID: "rollout1"}
			if err := runner.reconcile(t.Context()); err != nil {
				t.Fatal(err)
			}

			h, err = executor.records().LoadRecord(t.Context(), "shop", true)
			if err != nil {
				t.Fatal(err)
			}
			message := h.Rollout.Error
			if phase == api.ReleaseRollingBack {
				message = h.Rollout.UndoError
			}
			if h.HasActiveRollout() || h.LatestRelease().State != api.ReleaseFailed || message != errPlanUnreadable.Error() {
				t.Errorf("%s while %s: %+v", name, phase, h.Rollout)
			}
		}
	}
}
