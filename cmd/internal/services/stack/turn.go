package stack

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/runtime/wait"
)

// A stack has one rollout at a time, either of a release or of an operation. Every other change of its services waits for its turn.

// turnPollInterval is how often a request that waits looks at the local copy of the store.
const turnPollInterval = 100 * time.Millisecond

// turn says who is changing a stack.
type turn struct {
	stack string
	// active is the record with the rollout that is under way, or nil.
	active *history
	// unchanged holds until another rollout begins.
	unchanged []store.Cond
}

func (s *Stacks) loadTurn(ctx context.Context, name string, fresh bool) (turn, error) {
	h, err := s.loadRecord(ctx, name, fresh)
	if err != nil {
		return turn{}, err
	}
	var operationID string
	sameOperation, err := store.GetJSON(ctx, s.store(), keyTurn+name, store.ReadLocal, &operationID)
	if err != nil {
		return turn{}, err
	}

	t := turn{stack: name, unchanged: []store.Cond{h.ifUnchanged(), sameOperation}}
	if operationID != "" {
		t.active, err = s.loadOperation(ctx, operationID, store.ReadLocal)
	} else if h.hasActiveRollout() {
		t.active = h
	}
	return t, err
}

// hasOperation reports whether an operation is under way.
func (t turn) hasOperation() bool { return t.active != nil && t.active.isOperation() }

// describe names the rollout that is under way.
func (t turn) describe() string {
	if t.hasOperation() {
		return "the " + string(t.active.Rollout.Verb) + " of " + t.stack
	}
	return "the deploy of " + t.stack
}

// errTaken is the answer to a request that has waited for its turn, and that another change has overtaken since.
func (t turn) errTaken() error {
	return apierror.Conflict("%s has just begun, so nothing was changed: repeat the command", t.describe())
}

// awaitTurn returns once isTaken no longer holds for a stack. It fails without a quorum, because no rollout ends then.
func (s *Stacks) awaitTurn(ctx context.Context, name string, isTaken func(turn) bool) error {
	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	for {
		t, err := s.loadTurn(ctx, name, store.ReadLocal)
		if err != nil || !isTaken(t) {
			return err
		}
		if !wait.Sleep(ctx, turnPollInterval) {
			return cluster.Explain("wait for "+t.describe(), ctx.Err())
		}
	}
}

// AwaitTurn returns once the stack of a service, if it has one, has no rollout under way. The rollout would take a change for a failure
// of its own, and its rollback would undo the change.
func (d Direct) AwaitTurn(ctx context.Context, ref string) error {
	service, _ := d.ServiceInspect(ctx, ref, false)
	name := service.Spec.Labels[api.LabelStack]
	if name == "" {
		return nil
	}
	return d.stacks.awaitTurn(ctx, name, func(t turn) bool { return t.active != nil })
}

// inTurn returns a service API that writes only while a stack has no rollout under way. name may be empty.
func (d Direct) inTurn(name string) *control.Control {
	if name == "" {
		return d.Control
	}
	return d.WithUserGuard(func(ctx context.Context, fresh bool) (store.Txn, error) {
		t, err := d.stacks.loadTurn(ctx, name, fresh)
		if err != nil {
			return store.Txn{}, d.Cluster.Explain("change "+name, err)
		}
		if t.active != nil {
			return store.Txn{}, t.errTaken()
		}
		return store.Txn{If: t.unchanged}, nil
	})
}
