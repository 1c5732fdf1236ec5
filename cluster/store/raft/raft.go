package raft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/runtime/wait"
)

// Config is what Open needs.
type Config struct {
	Dir    string       // this node's own directory; made if absent
	NodeID string       // never changes for a Dir; doubles as raft's server address
	Log    *slog.Logger // nil: nothing is logged

	// Stream connects to the other hosts; Close closes its listener. Nil means
	// alone: no network, and nothing listens. A host that becomes part of a
	// cluster is closed and opened again with a Stream.
	Stream StreamLayer

	// Bootstrap makes a new cluster of this one host if Dir holds none yet. A
	// host that is to join a cluster opens without, and waits for the leader's
	// AddLearner.
	Bootstrap bool

	// Forward carries transactions and fresh reads to the leader. Nil: only
	// the leader can answer them.
	Forward Forwarder

	// Prepare sees each transaction before this host logs it as the leader. Optional.
	Prepare history.PrepareFunc
	// CheckHistory must return nil before this host, as the leader, answers a fresh read or a conflict from its replica. A quorum does not
	// prove that replica current once the voters' disks have been restored to an earlier state. Optional.
	CheckHistory func(ctx context.Context) error
	// CheckFollower must return nil before entries or a snapshot go to a follower. Raft takes entries with the same term and index for
	// equal, and overwrites others, which is wrong once a disk has been restored to an earlier state. Optional.
	CheckFollower func(ctx context.Context, id string) error
	// MajorityAlive reports whether enough voters are up to elect a leader. If not, requests wait for a leader only for
	// majorityGrace. A nil function counts as true, but brings no early election; see electEarly.
	MajorityAlive func() bool
	// LogReserve is how many bytes the log keeps allocated ahead, so that this host goes on following when its disk is full.
	LogReserve int
	// ObserveCommit is told how long each write to the log has taken. Optional.
	ObserveCommit func(time.Duration)
}

// Forwarder sends requests to the leader, which serves them with LocalTxn and LocalRange. Errors must keep their
// errdefs class, and an unreachable host is ErrUnavailable.
type Forwarder interface {
	// Txn has the leader apply t. t.ID is set and must be passed on.
	Txn(ctx context.Context, leader string, t store.Txn) (store.Revision, error)
	// Range reads the leader's state.
	Range(ctx context.Context, leader, prefix string) ([]store.Pair, store.Revision, error)
}

// Peer is one member of raft's configuration.
type Peer struct {
	ID    string
	Voter bool // false for a learner, which replicates but does not vote
}

// Backend is a store.Store that a cluster's hosts keep among themselves. Each host applies raft's log to its replica, a
// copy of the state in memory. A fresh read also checks with the leader, so that it misses no commit.
type Backend struct {
	node    string
	log     *slog.Logger
	forward Forwarder
	prepare history.PrepareFunc
	opened  time.Time
	run     string // a random ID, new with each Open

	checkHistory func(ctx context.Context) error

	majorityAlive func() bool
	logReserve    int

	fsm   *fsm
	logs  *logStore
	trans hraft.Transport
	raft  *hraft.Raft

	leader    leadership
	followers *retryTransport // wraps trans, and tracks the followers' progress; nil without a Stream
	nudges    *nudger         // tells the followers of each commit at once
	confirms  *confirmer      // checks for fresh reads that this host still leads

	ctx     context.Context // ends when the backend closes
	cancel  context.CancelFunc
	running sync.WaitGroup // the backend's own goroutines
	pending futures        // raft futures in flight
	logged  logged         // the IDs of the transactions that are proposed but not yet applied
	gone    chan struct{}  // closed after raft has shut down
	close   func() error
}

var _ store.Store = (*Backend)(nil)

// Open starts this host's replica. It returns as soon as the replica is readable, with the newest state known to be
// committed, whether or not there is a leader. A cluster of one elects itself within milliseconds, and Txn and a fresh
// Range wait for that.
//
// ctx bounds only Open. Damaged files are ErrDataLoss, and files of another node or a newer minictl are
// ErrFailedPrecondition.
func Open(ctx context.Context, c Config) (*Backend, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if c.NodeID == "" || c.Dir == "" {
		return nil, fmt.Errorf("open store: no directory or no node ID: %w", errdefs.ErrInvalidArgument)
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}

	b := &Backend{node: c.NodeID, log: c.Log.With("component", "raft"), forward: c.Forward, opened: time.Now()}
	b.prepare, b.run = c.Prepare, store.NewID()[:12]
	b.checkHistory = c.CheckHistory
	b.majorityAlive = c.MajorityAlive
	b.logReserve = c.LogReserve
	b.ctx, b.cancel = context.WithCancel(context.Background())
	b.gone = make(chan struct{})
	b.close = sync.OnceValue(b.shutdown)
	b.fsm = newFSM()
	if err := b.start(c); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// start builds the parts from the disk upwards.
func (b *Backend) start(c Config) error {
	if err := os.MkdirAll(c.Dir, 0o700); err != nil {
		return fmt.Errorf("open store: %w", err)
	}

	var err error
	if b.logs, err = openLog(filepath.Join(c.Dir, "raft.db"), c.NodeID, b.fsm.index); err != nil {
		return err
	}
	b.logs.observeCommit = c.ObserveCommit

	conf := raftConfig(b.node, b.log)
	snaps, err := hraft.NewFileSnapshotStoreWithLogger(c.Dir, keepSnapshots, conf.Logger)
	if err != nil {
		return fmt.Errorf("open store: %w", err)
	}

	b.trans = newTransport(c.NodeID, c.Stream, conf.Logger)
	if err := b.bootstrap(conf, snaps, c.Bootstrap); err != nil {
		return err
	}

	if err := b.replay(snaps); err != nil {
		return fmt.Errorf("open store in %s: %w", c.Dir, err)
	}

	trans := b.trans
	if network, ok := trans.(*hraft.NetworkTransport); ok {
		b.followers = newRetryTransport(b.ctx, network, c)
		trans = b.followers
	}
	if b.raft, err = hraft.NewRaft(conf, b.fsm, b.logs, b.logs, snaps, trans); err != nil {
		return fmt.Errorf("open store in %s: %w", c.Dir, err)
	}
	if b.followers != nil {
		b.followers.raft.Store(b.raft)
	}

	b.nudges, b.confirms = newNudger(b), newConfirmer(b)
	b.leader.init()
	b.running.Go(b.watchLeader)
	b.running.Go(b.watchReplica)
	b.running.Go(b.saveApplied)
	if b.onlyVoter() {
		return b.elect()
	}
	if b.majorityAlive != nil {
		b.running.Go(b.electEarly)
	}
	return nil
}

func raftConfig(node string, log *slog.Logger) *hraft.Config {
	conf := hraft.DefaultConfig()
	conf.LocalID = hraft.ServerID(node)

	// elect lowers this timeout by the extra nanosecond, which makes raft check its timer at once.
	conf.HeartbeatTimeout = HeartbeatTimeout + 1
	conf.ElectionTimeout = electionTimeout
	conf.LeaderLeaseTimeout = HeartbeatTimeout
	conf.CommitTimeout = commitTimeout
	conf.MaxAppendEntries = batchEntries
	conf.BatchApplyCh = true // concurrent transactions share one write to disk
	conf.SnapshotThreshold = snapshotEvery
	conf.SnapshotInterval = snapshotCheck
	conf.TrailingLogs = trailingEntries
	conf.ShutdownOnRemove = false // the owner closes the backend
	conf.NoLegacyTelemetry = true
	conf.NoSnapshotRestoreOnStart = true // replay does it
	conf.Logger = newLogger(log)
	return conf
}

// bootstrap makes the first configuration: this host, the only voter.
func (b *Backend) bootstrap(conf *hraft.Config, snaps hraft.SnapshotStore, wanted bool) error {
	if !wanted {
		return nil
	}
	had, err := hraft.HasExistingState(b.logs, b.logs, snaps)
	if err != nil || had {
		return err
	}
	if err := hraft.BootstrapCluster(conf, b.logs, b.logs, snaps, b.trans, onlyVoter(b.node)); err != nil {
		return fmt.Errorf("make a new cluster: %w", err)
	}
	return nil
}

// replay rebuilds the replica from disk before raft starts: the newest snapshot, then the entries known to be
// committed. Raft applies those entries again later, and the fsm skips them.
//
// Raft's RestoreCommittedLogs does the same, but in v1.8.0 it loses the configuration entries that it restores.
func (b *Backend) replay(snaps hraft.SnapshotStore) error {
	metas, err := snaps.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}

	first := uint64(0)
	if len(metas) > 0 {
		// Only the newest will do: the log continues from there.
		meta, r, err := snaps.Open(metas[0].ID)
		if err != nil {
			return fmt.Errorf("open snapshot %s: %w: %w", metas[0].ID, err, errdefs.ErrDataLoss)
		}
		defer r.Close()
		if err := b.fsm.Restore(r); err != nil {
			return fmt.Errorf("snapshot %s: %w", metas[0].ID, err)
		}
		first = meta.Index + 1
	}
	return b.logs.Applied(first, func(entry *hraft.Log) { b.fsm.Apply(entry) })
}

// electEarly holds the first election after Open as soon as a majority is up, unless a leader is heard first. Voters that have
// restarted together would otherwise wait for the heartbeat timeout. They take turns, so that the vote is not split. Raft's pre-vote
// keeps a host that has restarted alone from disturbing the leader.
func (b *Backend) electEarly() {
	for !b.majorityAlive() {
		hasTimedOut := time.Since(b.opened) > 2*HeartbeatTimeout // raft has begun an election by itself
		if hasTimedOut || !wait.Sleep(b.ctx, retryPause) {
			return
		}
	}

	turn := slices.Index(b.voters(), b.node) + 1
	if turn == 0 || !wait.Sleep(b.ctx, time.Duration(turn)*electionTurn) || b.LastLeader() != "" {
		return
	}
	if err := b.elect(); err != nil {
		b.log.Warn("cannot start an early election", "err", err)
	}
}

// elect starts an election without waiting for a heartbeat timeout, unless a leader has been heard. Lowering the timeout makes raft
// check its timer, so this works only once.
func (b *Backend) elect() error {
	conf := b.raft.ReloadableConfig()
	conf.HeartbeatTimeout = HeartbeatTimeout
	return b.raft.ReloadConfig(conf)
}

// watchReplica shuts raft down when the replica stops or the disk loses a write. A member that cannot apply or persist
// entries must not vote or acknowledge. Reads keep working.
func (b *Backend) watchReplica() {
	select {
	case <-b.logs.db.Lost():
		b.fsm.fail(b.logs.db.Err())
	case <-b.fsm.dead:
	case <-b.ctx.Done():
		return
	}
	b.log.Error("store stopped, this host no longer replicates the cluster's state", "err", b.fsm.failed())
	_ = b.stopRaft() // logs for itself
}

// saveApplied saves the applied index shortly after it changes, and tops up the log's reserve.
func (b *Backend) saveApplied() {
	saved := b.fsm.index()
	for {
		next := b.fsm.index() + 1
		if saved+1 == next { // nothing new: sleep until there is
			if b.fsm.wait(b.ctx, next) != nil {
				return
			}
		}

		if !wait.Sleep(b.ctx, saveAfter) {
			return
		}

		saved = b.fsm.index()
		if err := b.logs.SaveApplied(saved); err != nil {
			b.log.Warn("cannot save the applied index", "err", err)
		}
		if b.logReserve > 0 && !b.onlyVoter() { // makeRoom keeps a sole voter's headroom
			_ = b.logs.db.Room(b.logReserve) // fails on a full disk; the log then uses the remaining reserve
		}
	}
}

// Close stops taking part, ends every watch and closes the files. The replica
// can still be read. A leader that has voters to follow it should hand over
// first (TransferLeadership), or they wait for the heartbeat time-out.
func (b *Backend) Close() error { return b.close() }

func (b *Backend) shutdown() error {
	b.cancel()
	var errs []error
	if b.raft != nil {
		b.nudges.close()
		b.confirms.close()
		errs = append(errs, b.stopRaft())
	}

	close(b.gone)
	if t, ok := b.trans.(hraft.WithClose); ok {
		errs = append(errs, t.Close()) // raft closes it too, but not the second time it is shut down
	}
	b.running.Wait()
	errs = append(errs, b.fsm.mem.Close())
	if b.logs != nil && b.logs.db != nil {
		if b.raft != nil && b.logs.db.Err() == nil {
			errs = append(errs, b.logs.SaveApplied(b.fsm.index()))
		}
		errs = append(errs, b.logs.Close())
	}

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close store: %w", err)
	}
	return nil
}

// Err returns why the replica has stopped, such as a command from a newer minictl or a lost disk write, or nil.
func (b *Backend) Err() error { return b.fsm.failed() }

// AppliedIndex is the number of the last transaction that this host's replica
// holds. It counts refused transactions too, so it may be above the revision.
func (b *Backend) AppliedIndex() uint64 { return b.fsm.index() }

// Unapplied returns the number of entries received but not known to be committed.
func (b *Backend) Unapplied() uint64 {
	last, applied := b.raft.LastIndex(), b.raft.AppliedIndex()
	return max(last, applied) - applied
}

// WaitApplied returns when the replica holds transaction index, which may be a
// revision or another host's AppliedIndex.
func (b *Backend) WaitApplied(ctx context.Context, index uint64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(b.ctx, cancel)()
	if err := b.fsm.wait(ctx, index); err != nil {
		return errors.Join(b.Usable(), err)
	}
	return nil
}

// IsFull reports whether replication to this host is stalled by a full disk. It is false for a sole voter.
func (b *Backend) IsFull() bool { return b.logs.diskFullErr() != nil && !b.onlyVoter() }
