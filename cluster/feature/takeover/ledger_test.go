package takeover

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// memoryHost keeps its state in memory.
type memoryHost struct {
	Host
	state statedir.State
}

func (h *memoryHost) State() statedir.State { return h.state }

func (h *memoryHost) ChangeState(change func(*statedir.State)) error {
	change(&h.state)
	return nil
}

// racedStore lets another writer in just before the first transaction.
type racedStore struct {
	store.Store
	race func()
}

func (s *racedStore) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if race := s.race; race != nil {
		s.race = nil
		race()
	}
	return s.Store.Txn(ctx, t)
}

func TestCommitWhileThePreviousTakeoverSettles(t *testing.T) {
	memory := memstore.New()
	write := func(r Record) {
		if err := store.PutJSON(t.Context(), memory, nil, map[string]any{keyspace.Takeover: r}); err != nil {
			t.Fatal(err)
		}
	}
	write(Record{Epoch: "first", Settling: []node.ID{"self"}, Unaccepted: []node.ID{"a", "b"}})
	raced := &racedStore{Store: memory, race: func() { write(Record{Epoch: "first", Unaccepted: []node.ID{"b"}}) }}

	host := &memoryHost{state: statedir.State{Epoch: "second", Self: node.Node{ID: "self"}, Unrecorded: true}}
	ledger := NewLedger(raced, nil, host, Migration{}, slog.New(slog.DiscardHandler))
	if err := ledger.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}

	got, _ := ledger.Last(t.Context())
	if got.Epoch != "second" || !slices.Equal(got.Settling, []node.ID{"self"}) || !slices.Equal(got.Unaccepted, []node.ID{"b"}) {
		t.Errorf("the record is %+v", got)
	}
	if host.state.Unrecorded {
		t.Error("the takeover still counts as unrecorded")
	}
}
