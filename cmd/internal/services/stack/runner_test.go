package stack

import (
	"context"
	"log/slog"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// daemonDownCluster has one host, which is up without its daemon.
type daemonDownCluster struct{ control.Cluster }

func (daemonDownCluster) NodeList(context.Context, api.Filters) ([]swarm.Node, error) {
	return []swarm.Node{{ID: "node1", Status: swarm.NodeStatus{State: swarm.NodeStateDown}}}, nil
}

func (daemonDownCluster) ServiceNodes(context.Context) ([]object.Node, error) {
	return []object.Node{{Node: swarm.Node{ID: "node1", Status: swarm.NodeStatus{State: swarm.NodeStateUnknown}}}}, nil
}

func (daemonDownCluster) ServiceNetworks(_ context.Context, use func([]object.Network) error) error {
	return use(nil)
}

func newEmptyStacks() *Stacks {
	log := slog.New(slog.DiscardHandler)
	return &Stacks{Log: log, Services: control.Reporter{
		Control: control.New(control.Config{Store: memstore.New(), Cluster: daemonDownCluster{}, Log: log}),
		Observe: func(context.Context, map[string]bool) (servicestatus.Facts, error) { return servicestatus.Facts{}, nil },
	}}
}

func TestStateTellsStoppedDaemonFromDeadHost(t *testing.T) {
	state, err := newEmptyStacks().loadState(t.Context(), "shop")
	if err != nil {
		t.Fatal(err)
	}
	if got := state.Node("node1").Status.State; got != swarm.NodeStateUnknown {
		t.Errorf("the host is %s", got)
	}
}

func TestRolloutFailsWithoutItsPlan(t *testing.T) {
	for name, planOps := range map[string][]store.Op{"missing": nil, "damaged": {{Key: records.KeyRolloutPlan + "shop", Value: []byte("?")}}} {
		for _, phase := range []api.ReleaseState{api.ReleaseDeploying, api.ReleaseRollingBack} {
			stacks := newEmptyStacks()
			h := records.NewHistory("shop")
			number := h.AddRelease(api.Release{State: phase}, &api.ReleaseSpec{})
			h.Rollout = &api.StackRollout{ID: "rollout1", Release: number, State: phase}
			h.PendingOps = planOps
			txn, err := h.SaveTxn()
			if err != nil {
				t.Fatal(err)
			}
			if _, err := stacks.store().Txn(t.Context(), txn); err != nil {
				t.Fatal(err)
			}

			runner := &rolloutRunner{Stacks: stacks, stackName: "shop", rolloutID: "rollout1"}
			if err := runner.reconcile(t.Context()); err != nil {
				t.Fatal(err)
			}

			h, err = stacks.records().LoadRecord(t.Context(), "shop", true)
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
