package records

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// A stack has one rollout at a time, either of a release or of an operation. Every other change of its services waits for its turn.

// TurnPollInterval is how often a request that waits looks at the local copy of the store.
const TurnPollInterval = 100 * time.Millisecond

// KeyLastOperation holds the ID of the operation that has begun last. Only the key's revision matters: it lets a transaction require
// that no operation has begun since the operations' records were read.
const KeyLastOperation = "stack-last-operation"

// Turn says who is changing a stack.
type Turn struct {
	stack string
	// Active is the record with the rollout that is under way, or nil.
	Active *History
	// NoNewDeploy and NoNewOperation hold until such a rollout begins.
	NoNewDeploy, NoNewOperation store.Cond
}

// LoadTurn reads which rollout a stack has under way.
func (s *Store) LoadTurn(ctx context.Context, name string, fresh bool) (Turn, error) {
	last, _, err := store.Get(ctx, s.store(), KeyLastOperation, fresh)
	if err != nil {
		return Turn{}, err
	}
	h, err := s.LoadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return Turn{}, err
	}
	operations, err := object.ActiveOperations(ctx, s.store())

	t := Turn{stack: name, NoNewDeploy: h.IfUnchanged(), NoNewOperation: store.Cond{Key: KeyLastOperation, Rev: last.Rev}}
	if h.HasActiveRollout() {
		t.Active = h
	}
	for _, record := range operations {
		if slices.Contains(record.Rollout.Stacks, name) {
			t.Active = &History{Stack: *record}
		}
	}
	return t, err
}

// HasOperation reports whether an operation is under way.
func (t Turn) HasOperation() bool { return t.Active != nil && t.Active.IsOperation() }

// Describe names the rollout that is under way.
func (t Turn) Describe() string { return t.Active.Rollout.Verb.Describe(t.stack) }

// ErrTaken is the answer to a request that has waited for its turn, and that another change has overtaken since.
func (t Turn) ErrTaken() error {
	return apierror.Conflict("%s has just begun, so nothing was changed: repeat the command", t.Describe())
}

// AwaitTurn returns once isTaken no longer holds for a stack. It fails without a quorum, because no rollout ends then.
func (s *Store) AwaitTurn(ctx context.Context, name string, isTaken func(Turn) bool) error {
	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	for {
		t, err := s.LoadTurn(ctx, name, store.ReadLocal)
		if err != nil || !isTaken(t) {
			return err
		}
		if !wait.Sleep(ctx, TurnPollInterval) {
			return cluster.Explain("wait for "+t.Describe(), ctx.Err())
		}
	}
}
