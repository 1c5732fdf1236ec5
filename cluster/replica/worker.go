package replica

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/replica/feed"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// openFeed opens a worker's backend, which follows a feed: a manager's stream of the keys that the worker may see.
func (rep *LocalStore) openFeed() (Backend, error) {
	key, err := rep.local.SecretsKey()
	if err != nil {
		return nil, err
	}

	return feed.Open(feed.Config{
		File:          rep.local.Dir().Feed(),
		MaySave:       rep.cfg.IsSettled,
		Key:           key,
		Log:           rep.cfg.Log.With("component", "feed"),
		Managers:      func() []node.ID { return rep.local.Managers() },
		Members:       func() int { return len(rep.local.Known()) },
		Client:        rep.sender,
		ScaleTimeout:  rep.peers.ScaleTimeoutFor,
		MajorityAlive: rep.majorityAlive,
		Commit:        forwarder{rep.peers}.Txn,
	}), nil
}

// FeedSource returns the current backend as the source of feeds, the filtered copies of the store that workers get.
func (rep *LocalStore) FeedSource() (feed.Source, error) {
	b := rep.Backend()
	leader, err := asLeader(b)
	return source{leader, b}, err
}

// source implements feed.Source.
type source struct {
	authz.Leader
	backend Backend
}

func (s source) WaitApplied(ctx context.Context, index uint64) error {
	return s.backend.WaitApplied(ctx, index)
}

func (s source) Position() history.Position { return historyOf(s.backend).Position() }

func (s source) Status() feed.Status {
	st := feed.Status{Index: s.backend.AppliedIndex(), Leads: leads(s.backend) && s.backend.Usable() == nil}
	if q, ok := s.backend.(Quorum); ok {
		st.Term, st.Peers = q.Term(), q.Configuration()
	}
	return st
}

// asLeader returns b as a store that serves other members' requests.
func asLeader(b Backend) (authz.Leader, error) {
	if l, ok := b.(authz.Leader); ok {
		return l, nil
	}
	return nil, fmt.Errorf("this host is a worker, and serves nobody the cluster's state: %w", errdefs.ErrUnavailable)
}

// LocalTxn implements authz.Leader. With an external store, any manager commits for a worker.
func (o *externalBackend) LocalTxn(ctx context.Context, t store.Txn) (store.Revision, error) {
	return o.Txn(ctx, t)
}

// LocalRange implements authz.Leader.
func (o *externalBackend) LocalRange(ctx context.Context, prefix string) ([]store.Pair, store.Revision, error) {
	return o.Range(ctx, prefix, true)
}

// Switch replaces a raft backend with a worker's feed, or the reverse. The old backend serves until catchUp has filled the
// new one, so that the daemon never sees an empty store. After an error it goes on serving.
func (rep *LocalStore) Switch(ctx context.Context, toFeed bool, catchUp func(Backend) error) error {
	next, s, err := rep.openBackend(ctx, toFeed, false)
	if err != nil {
		return err
	}

	rep.mu.Lock()
	old, oldStreams := rep.backend, rep.streams
	rep.streams = s // incoming raft connections must reach the new backend, or it cannot catch up
	rep.mu.Unlock()

	err = catchUp(next)
	if f, ok := next.(*feed.Follower); ok && err == nil {
		err = f.Save()
	}
	if err == nil {
		// This write makes the switch survive a restart. Abandoned lists the sides of a split cluster that this host
		// has left and has yet to record in the store. Only managers keep that list.
		err = rep.local.ChangeState(func(st *statedir.State) { st.Feed, st.Abandoned = toFeed, nil })
	}

	rep.mu.Lock()
	if err == nil {
		rep.backend = next
		rep.Histories.reset(next)
	} else {
		rep.streams = oldStreams
	}
	rep.mu.Unlock()

	if err != nil {
		return errors.Join(err, next.Close())
	}

	rep.store.Replace(next)
	rep.steady.replace(next, true) // true: next has caught up, so the readers of Steady can move at once too
	return errors.Join(old.Close(), rep.Erase())
}

// Erase deletes the files of the backend that is not in use. On a worker these files hold data for managers only. They
// are raft's log, the keys that encrypt secrets, and the stash of objects saved from a split cluster.
func (rep *LocalStore) Erase() error {
	st, dir := rep.local.State(), rep.local.Dir()

	switch {
	case !st.Feed:
		return statedir.RemoveFile(dir.Feed())
	case !st.Self.IsWorker(): // a promotion is under way, and raft must not forget its vote
		return nil
	}
	return errors.Join(os.RemoveAll(dir.Raft()), statedir.RemoveFile(dir.Keyring()), statedir.RemoveFile(dir.Stash()))
}

// HasManagersFiles reports whether this host's directory holds any of the files that Erase deletes on a worker.
func (rep *LocalStore) HasManagersFiles() bool {
	dir := rep.local.Dir()
	return slices.ContainsFunc([]string{dir.Raft(), dir.Keyring(), dir.Stash()}, func(path string) bool {
		_, err := os.Lstat(path)
		return err == nil
	})
}

// sender returns the RPC client, or nil while this host is not listening. It avoids a nil pointer in a non-nil
// interface.
func (rep *LocalStore) sender() rpc.Sender {
	if s := rep.peers.Session(); s != nil {
		return s
	}
	return nil
}
