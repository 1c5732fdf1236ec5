// Package replica keeps this host's copy of the cluster's store, fed by raft, by an external store or, on a worker,
// by a manager. It forwards requests to the leader, and serves them while this host leads.
package replica

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/cluster/store/stable"
	"github.com/minictl/minictl/runtime/wait"
)

// Config configures a LocalStore.
type Config struct {
	// IsSettled is that of core.Config. Until then a worker saves no feed: filtered from unmigrated records, it may lack routes, which
	// the previous release would stop serving after the way back.
	IsSettled func() bool

	Log      *slog.Logger
	External *External   // nil for raft
	Kinds    kinds.Table // the kinds of keys that the store may hold, and who may read and write them
}

// LocalStore is this host's copy of the store. Its backend is replaced when the host enters another cluster or epoch. A
// new epoch begins when `cluster recover` makes one manager the only voter, and the other hosts then rejoin it.
// LocalStore is safe for concurrent use, but callers must serialize ExpectRefill, Reopen, CloseBackend and Close.
type LocalStore struct {
	Histories *Histories
	Members   *Members

	cfg    Config
	policy authz.Policy // of cfg.Kinds
	log    *slog.Logger
	local  *local.Host
	peers  *peers.Peers
	store  *stable.Store // passes requests to whichever backend is current
	steady steady        // the same, but shows the old state until a new backend has caught up

	mu      sync.Mutex
	backend Backend
	streams *streams // raft's connections
	opened  time.Time

	yield       atomic.Pointer[YieldFunc] // hands this host's IP addresses over to others; nil until ServeYield
	skipLearner wait.Period               // while it lasts, commits do not wait for a second host; see awaitLearner
	commits     commitTimes
}

// Open finishes any interrupted epoch change and opens the store that cfg names.
func Open(ctx context.Context, host *local.Host, others *peers.Peers, cfg Config) (rep *LocalStore, err error) {
	rep = &LocalStore{cfg: cfg, policy: cfg.Kinds.Policy(), log: cfg.Log.With("component", "cluster"), local: host, peers: others}
	rep.Histories = &Histories{
		log: rep.log, local: host, peers: others, isExternal: rep.IsExternal(), contacted: make(chan struct{}), reopened: wait.NewWakeup(),
	}
	if err := rep.finishEpoch(ctx); err != nil {
		return nil, err
	}
	// Delete the files left from a former role as manager or worker, and check the configured store against the one
	// used so far.
	if err := errors.Join(rep.Erase(), rep.chooseStore(ctx)); err != nil {
		return nil, err
	}

	b, s, err := rep.openBackend(ctx, host.State().Feed, !host.Clustered())
	if err != nil {
		return nil, err
	}

	if err := checkFormat(b); err != nil {
		return nil, errors.Join(err, b.Close())
	}

	rep.setBackend(b, s)
	rep.store = stable.New(rep.backend, rep.awaitLearner)
	rep.steady.store = stable.New(rep.backend, nil)
	rep.Members = &Members{log: rep.log, local: host, peers: others, store: rep.store, backend: rep.Backend, leads: rep.Leads}
	return rep, nil
}

// Store returns the replicated store. The value stays valid when Join or Leave move the host to another cluster, and
// watchers receive the difference. The wrapper declared checks each write against Config.Kinds.
func (rep *LocalStore) Store() store.Store { return declared{rep.store, rep} }

// Backend returns the current backend, which may be closed.
func (rep *LocalStore) Backend() Backend {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	return rep.backend
}

// openBackend opens a worker's feed (a manager's stream of the keys that the worker may see), an external store, or
// raft. For bootstrap, see Reopen.
func (rep *LocalStore) openBackend(ctx context.Context, worker, bootstrap bool) (Backend, *streams, error) {
	id := rep.local.Self().ID
	// A member that raft dials anew may have restarted from another disk. doubt forgets that its transactions matched
	// this host's, so that vet compares them again before raft sends it entries.
	s := &streams{local: rep.local, peers: rep.peers, redial: rep.Histories.doubt, incoming: connqueue.New(&net.TCPAddr{})}

	if worker {
		s.incoming.Close() // raft's connections are turned away
		rep.setOpened()
		b, err := rep.openFeed()
		return b, s, err
	}
	if rep.local.State().Store != "" {
		b, err := rep.openExternal(id)
		return b, s, err
	}

	b, err := raft.Open(ctx, raft.Config{
		Dir: rep.local.Dir().Raft(), NodeID: string(id), Log: rep.cfg.Log,
		Stream: s, Bootstrap: bootstrap, Forward: forwarder{rep.peers}, Prepare: rep.prepare,
		CheckHistory: rep.Histories.checkOwn, CheckFollower: rep.Histories.vet,
		MajorityAlive: rep.majorityAlive, ObserveCommit: rep.commits.observe, LogReserve: logReserve,
	})
	if err != nil {
		return nil, nil, err
	}

	rep.setOpened()
	return b, s, nil
}

func (rep *LocalStore) setBackend(b Backend, s *streams) {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.backend, rep.streams = b, s
	rep.Histories.reset(b)
}

func (rep *LocalStore) setOpened() {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	rep.opened = time.Now()
}

// CloseBackend closes the backend so that it can be replaced. Until Reopen, the store only serves local reads.
func (rep *LocalStore) CloseBackend() error { return rep.Backend().Close() }

// Reopen finishes any pending epoch change and replaces the closed backend. With bootstrap, an empty directory becomes a
// new cluster with this host as its only voter.
func (rep *LocalStore) Reopen(ctx context.Context, bootstrap bool) error {
	if err := rep.finishEpoch(ctx); err != nil {
		return err
	}

	b, s, err := rep.openBackend(ctx, rep.local.State().Feed, bootstrap)
	if err != nil {
		return err
	}

	rep.setBackend(b, s)
	rep.store.Replace(b)
	rep.steady.replace(b, bootstrap)
	rep.Histories.reopened.Send()
	return nil
}

// Close closes the local store for good, and ends all watches.
func (rep *LocalStore) Close() error {
	rep.store.Close()
	rep.steady.close()
	return rep.CloseBackend()
}

// OpenedAt returns when the local store was opened, the earliest time a leader could have been heard.
func (rep *LocalStore) OpenedAt() time.Time {
	rep.mu.Lock()
	defer rep.mu.Unlock()
	return rep.opened
}

// finishEpoch completes an epoch change that was interrupted.
func (rep *LocalStore) finishEpoch(ctx context.Context) error {
	st := rep.local.State()
	switch {
	case st.Rejoining:
		return rep.dropRaft()
	case st.Recovering:
		return rep.recoverRaft(ctx)
	}
	return nil
}

// dropRaft deletes this host's copy of the store, whether a manager's or a worker's, before the host rejoins.
func (rep *LocalStore) dropRaft() error {
	if err := errors.Join(os.RemoveAll(rep.local.Dir().Raft()), statedir.RemoveFile(rep.local.Dir().Feed())); err != nil {
		return err
	}
	// If this fails, the local store is dropped again next time. That is harmless, because it is still empty.
	return rep.local.ChangeState(func(st *statedir.State) { st.Rejoining = false })
}

// recoverRaft rewrites the closed local store so that this host is the only voter.
func (rep *LocalStore) recoverRaft(ctx context.Context) error {
	self := rep.local.Self().ID
	if err := raft.Recover(ctx, raft.Config{Dir: rep.local.Dir().Raft(), NodeID: string(self), Log: rep.cfg.Log}); err != nil {
		return err
	}
	return rep.local.ChangeState(func(st *statedir.State) { st.Recovering = false })
}

// History returns how this manager's local store has come to its state. A worker's is empty.
func (rep *LocalStore) History() history.History { return historyOf(rep.Backend()) }

// prepare is a history.PrepareFunc: the last step before this host writes to raft's log or an external store. It waits
// for the first comparison with the members, and fails while a fork halts the cluster. tenure names this host's current
// period as a writer. h.Begin adds that name to the period's first transaction, so that histories can be told apart
// even if a rollback has reused their revision numbers.
func (rep *LocalStore) prepare(ctx context.Context, t store.Txn, h history.History, tenure string) (store.Txn, error) {
	if err := rep.Histories.checkOwn(ctx); err != nil {
		return t, err
	}
	if err := errors.Join(checkFormat(rep.Backend()), rep.CheckMayJoin(ctx)); err != nil {
		return t, err
	}

	epoch := rep.local.State().Epoch // the generation of the store, which each `cluster recover` starts anew
	if rep.IsExternal() {
		epoch = "" // a host writes there before it knows the cluster's epoch
	}
	return h.Begin(t, epoch, tenure), nil
}
