package takeover

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

// The takeover record tracks hosts in three lists. Missing hosts have not rejoined. Settling hosts have rejoined, but
// have yet to claim all their containers' IP addresses in the store. Unaccepted hosts are members of a restored backup
// that wait for an operator's permission to rejoin.

// Host is the local member.
type Host interface {
	// State returns the current content of cluster.json.
	State() statedir.State
	// ChangeState changes cluster.json durably.
	ChangeState(change func(*statedir.State)) error
	// Backend returns the local store of the current epoch.
	Backend() Backend
}

// Backend is a host's copy of the store in one epoch. Revisions of different epochs cannot be compared.
type Backend interface {
	Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error)
	WaitApplied(ctx context.Context, index uint64) error
}

// Ledger reads and updates the Record of the last takeover (`cluster recover`). Each takeover starts a new epoch, a
// generation of the store, which the other hosts must rejoin. A Ledger is safe for concurrent use.
type Ledger struct {
	store     store.Store
	stash     *Stash // a file with the objects of the stores that this host gave up when it rejoined
	host      Host
	migration Migration
	log       *slog.Logger
}

// NewLedger returns a Ledger. s must follow the host from one epoch to the next.
func NewLedger(s store.Store, stash *Stash, host Host, migration Migration, log *slog.Logger) *Ledger {
	return &Ledger{store: s, stash: stash, host: host, migration: migration, log: log}
}

// Last returns the last takeover according to the local replica.
func (l *Ledger) Last(ctx context.Context) (t Record, ok bool) {
	p, ok, err := store.Get(ctx, l.store, keyspace.Takeover, false)
	if err != nil || !ok || json.Unmarshal(p.Value, &t) != nil {
		return Record{}, false
	}
	return t, true
}

// Commit writes this host's takeover to the store. No host may rejoin before that, or it would be listed as
// missing. The caller must keep the epoch from changing.
func (l *Ledger) Commit(ctx context.Context) error {
	// The record may change meanwhile, since this host may still be settling the previous takeover.
	if _, err := store.Update(ctx, l.store, func() (store.Txn, error) { return l.planCommit(ctx) }); err != nil {
		return err
	}
	return l.host.ChangeState(func(st *statedir.State) { st.Unrecorded, st.TakenOver = false, nil })
}

// planCommit returns the transaction that replaces the previous record with that of this host's takeover. All other
// nodes start as missing. The present nodes and networks are marked as seen, so that a rejoining host cannot bring back
// one that is deleted later.
func (l *Ledger) planCommit(ctx context.Context) (store.Txn, error) {
	var old Record
	unchanged, err := store.GetJSON(ctx, l.store, keyspace.Takeover, true, &old)
	if err != nil {
		return store.Txn{}, err
	}

	st := l.host.State()
	if old.Epoch == st.Epoch {
		return store.Txn{}, nil // an earlier Commit has written the record, and only cluster.json is left to update
	}

	t := Record{Epoch: st.Epoch, Node: st.Self.ID, At: time.Now().UTC().Truncate(time.Second)}
	t.Settling = []node.ID{t.Node} // it may hold addresses that never reached its replica
	t.Networks, t.Nodes, t.Decided, t.Unaccepted = old.Networks, old.Nodes, old.Decided, old.Unaccepted

	nodes, _, err := l.store.Range(ctx, keyspace.NodePrefix, true)
	if err != nil {
		return store.Txn{}, err
	}

	for id := range node.DecodeAll(nodes, l.log) {
		t.MarkSeen(node.Key(id))
		if id != t.Node {
			t.Missing = append(t.Missing, id)
		}
	}

	slices.Sort(t.Missing)
	networks, _, err := l.store.Range(ctx, keyspace.NetworkPrefix, true)
	if err != nil {
		return store.Txn{}, err
	}

	for _, p := range networks {
		t.MarkSeen(p.Key)
	}

	t.advance(st.TakenOver) // notes the last revision that this host had of each epoch that it has ended
	return store.JSONTxn([]store.Cond{unchanged}, map[string]any{keyspace.Takeover: t, keyspace.Epochs: st.Past})
}

// Accept allows a member of a restored backup to rejoin.
func (l *Ledger) Accept(ctx context.Context, id node.ID) error {
	return l.update(ctx, l.host.State().Epoch, func(t *Record, _ *store.Txn) (bool, error) {
		i := slices.Index(t.Unaccepted, id)
		if i >= 0 {
			t.Unaccepted = slices.Delete(t.Unaccepted, i, i+1)
		}
		return i >= 0, nil
	})
}

// ReadmitWorker records that a missing worker has rejoined. It marks no epochs as past, since a worker is not trusted.
func (l *Ledger) ReadmitWorker(ctx context.Context, peer node.ID) error {
	return l.update(ctx, l.host.State().Epoch, func(t *Record, _ *store.Txn) (bool, error) {
		i := slices.Index(t.Missing, peer)
		if i >= 0 {
			t.Missing = slices.Delete(t.Missing, i, i+1)
		}
		if i >= 0 && !slices.Contains(t.Settling, peer) {
			t.Settling = append(t.Settling, peer)
		}
		return i >= 0, nil
	})
}

// Readmit records that peer has rejoined and marks the epochs that it leaves as past, so that hosts still in them
// rejoin too. It returns all past epochs.
func (l *Ledger) Readmit(ctx context.Context, peer node.ID, left []string) ([]string, error) {
	var past []string
	err := l.update(ctx, l.host.State().Epoch, func(t *Record, txn *store.Txn) (bool, error) {
		past = nil
		epochs, err := store.GetJSON(ctx, l.store, keyspace.Epochs, true, &past)
		if err != nil {
			return false, err
		}

		past = statedir.AddEpochs(past, left...)
		t.Missing = slices.DeleteFunc(t.Missing, func(id node.ID) bool { return id == peer })
		if !slices.Contains(t.Settling, peer) {
			t.Settling = append(t.Settling, peer)
		}

		value, err := json.Marshal(past)
		txn.If, txn.Then = append(txn.If, epochs), append(txn.Then, store.Op{Key: keyspace.Epochs, Value: value})
		return true, err
	})
	return past, err
}

// StopAwaiting extends txn to strike a host from the takeover record. It is for a host that has discarded its state and
// joins anew.
func (l *Ledger) StopAwaiting(ctx context.Context, id node.ID, txn *store.Txn) error {
	var t Record
	last, err := store.GetJSON(ctx, l.store, keyspace.Takeover, true, &t)
	is := func(o node.ID) bool { return o == id }
	if err != nil || !slices.ContainsFunc(slices.Concat(t.Missing, t.Settling, t.Unaccepted), is) {
		return err
	}

	t.Missing = slices.DeleteFunc(t.Missing, is)
	t.Settling = slices.DeleteFunc(t.Settling, is)
	t.Unaccepted = slices.DeleteFunc(t.Unaccepted, is)
	value, err := json.Marshal(t)
	txn.If, txn.Then = append(txn.If, last), append(txn.Then, store.Op{Key: keyspace.Takeover, Value: value})
	return err
}

// update applies change to the takeover record and waits for the local replica to have the result. It fails if
// this host is no longer in epoch.
//
// change may add to the transaction and reports whether there is anything to write. It is called again after a
// conflict.
func (l *Ledger) update(ctx context.Context, epoch string, change func(*Record, *store.Txn) (bool, error)) error {
	b := l.host.Backend()
	var last store.Cond
	rev, err := store.Update(ctx, l.store, func() (_ store.Txn, err error) {
		var t Record
		if last, err = store.GetJSON(ctx, l.store, keyspace.Takeover, true, &t); err != nil {
			return store.Txn{}, err
		}
		if err := l.stillIn(epoch); err != nil {
			return store.Txn{}, err
		}

		txn := store.Txn{If: []store.Cond{last}}
		if changed, err := change(&t, &txn); err != nil || !changed {
			return store.Txn{}, err
		}

		value, err := json.Marshal(t)
		txn.Then = append(txn.Then, store.Op{Key: keyspace.Takeover, Value: value})
		return txn, err
	})
	if err = cmp.Or(err, l.stillIn(epoch)); err != nil {
		return err
	}
	return b.WaitApplied(ctx, uint64(max(rev, last.Rev))) // with nothing to write, an earlier attempt may have been committed
}

func (l *Ledger) stillIn(epoch string) error {
	if now := l.host.State().Epoch; now != epoch {
		return fmt.Errorf("this host was in epoch %s, and is in %s: %w", epoch, now, errdefs.ErrUnavailable)
	}
	return nil
}
