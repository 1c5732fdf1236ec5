package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Txn implements store.Store.
func (b *Backend) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	if t.ID == "" {
		t.ID = store.NewID() // makes the retries below harmless
	}

	var rev store.Revision
	err := b.ask(ctx, "apply transaction",
		func() (err error) {
			rev, err = b.LocalTxn(ctx, t)
			return err
		},
		func(tenure context.Context, leader string) (err error) {
			if rev, err = b.forward.Txn(tenure, leader, t); err == nil {
				// Let the caller read its own write. The transaction is committed even if this host does not follow.
				_ = b.catchUp(ctx, rev, ioTimeout)
			}
			return err
		})
	if err != nil {
		return 0, err
	}
	return rev, nil
}

// Range implements store.Store. Local reads keep working after Close. They use the replica, this host's copy of the
// state, which may lag. A fresh read sees every transaction that was committed before it.
func (b *Backend) Range(ctx context.Context, prefix string, fresh bool) (pairs []store.Pair, rev store.Revision, err error) {
	if !fresh {
		return b.fsm.mem.Range(ctx, prefix, false)
	}
	err = b.ask(ctx, "read "+prefix,
		func() (err error) {
			pairs, rev, err = b.LocalRange(ctx, prefix)
			return err
		},
		func(tenure context.Context, leader string) (err error) {
			pairs, rev, err = b.followerRange(tenure, leader, prefix)
			return err
		})
	return pairs, rev, err
}

// noKey is a prefix that matches no key. Reading it returns just the leader's revision, with any version of minictl.
const noKey = "\x00"

// followerRange serves a fresh read on a follower. It waits until the local replica has the leader's revision, and
// reads locally. If the replica does not catch up in time, followerRange fetches the values from the leader.
func (b *Backend) followerRange(ctx context.Context, leader, prefix string) ([]store.Pair, store.Revision, error) {
	_, rev, err := b.forward.Range(ctx, leader, noKey)
	if err != nil {
		return nil, 0, err
	}

	timeout := catchUpWait
	if !slices.ContainsFunc(b.Configuration(), func(p Peer) bool { return p.ID == b.node }) {
		timeout = 0 // raft does not replicate to a host outside its configuration
	}
	if b.catchUp(ctx, rev, timeout) != nil {
		return b.forward.Range(ctx, leader, prefix)
	}
	return b.fsm.mem.Range(ctx, prefix, false)
}

// catchUp waits up to timeout for the replica to reach a revision. It does not wait while the disk is full.
func (b *Backend) catchUp(ctx context.Context, rev store.Revision, timeout time.Duration) error {
	if b.logs.diskFullErr() != nil {
		timeout = 0
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return b.WaitApplied(ctx, uint64(rev))
}

// Watch implements store.Store.
func (b *Backend) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	return b.fsm.mem.Watch(ctx, prefix)
}

// LocalTxn is Txn without forwarding. It returns ErrUnavailable unless this host leads.
func (b *Backend) LocalTxn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	if err := b.Usable(); err != nil {
		return 0, b.stoppedError("apply transaction", err)
	}
	if rev, done, err := b.precheck(ctx, t); done {
		return rev, err
	}

	if err := b.makeRoom(t); err != nil {
		return 0, err
	}

	t, err := b.prepared(ctx, t) // Config.Prepare may amend or refuse it
	if err != nil {
		return 0, fmt.Errorf("apply transaction: %w", err)
	}

	cmd, err := encodeCommand(t)
	if err != nil {
		return 0, fmt.Errorf("encode transaction: %w", err)
	}

	if ctx.Err() != nil {
		return 0, b.raftError("apply transaction", ctx.Err())
	}

	b.logged.begin(t.ID)
	answer, err := await(ctx, b, func() (any, error) {
		defer b.logged.end(t.ID)
		future := b.raft.Apply(cmd, 0)
		err := future.Error() // waits; there is no response before
		return future.Response(), err
	})
	if errdefs.IsResourceExhausted(err) && b.onlyVoter() {
		return 0, fmt.Errorf("apply transaction: %w", err) // final: no other voter could take over
	}
	if err != nil {
		return 0, b.raftError("apply transaction", err)
	}

	b.nudges.broadcast() // tell the followers of the commit at once
	r, ok := answer.(result)
	if !ok {
		return 0, fmt.Errorf("apply transaction: raft answered %T: %w", answer, errdefs.ErrInternal)
	}
	return r.rev, r.err
}

// makeRoom rejects a transaction that grows the store if the sole voter's disk is full, which keeps the headroom for
// deletions. With several voters it does nothing, because others may have space.
func (b *Backend) makeRoom(t store.Txn) error {
	if !b.onlyVoter() || !b.fsm.mem.Grows(t) {
		return nil
	}
	err := b.logs.db.Room(0) // allocates just the headroom
	if !errdefs.IsResourceExhausted(err) {
		return nil // any other problem surfaces when the log is written
	}
	return fmt.Errorf("apply transaction: %w", err)
}

// precheck answers a transaction without writing to the log if it is a duplicate or conflicts with the current state.
// Conflicts are common when hosts race for the lowest address, and each entry costs every voter a disk write.
func (b *Backend) precheck(ctx context.Context, t store.Txn) (rev store.Revision, answered bool, err error) {
	if _, done, err := b.fsm.mem.Check(t); !done && err == nil { // neither a duplicate nor a conflict
		return 0, false, nil
	}
	if b.awaitCurrent(ctx, "apply transaction") != nil {
		return 0, false, nil // fall back to the log
	}
	b.logged.mu.Lock() // keeps an attempt from finishing between the two checks
	defer b.logged.mu.Unlock()
	if b.logged.ids[t.ID] > 0 {
		return 0, false, nil
	}
	rev, done, err := b.fsm.mem.Check(t)
	return rev, done || err != nil, err
}

// logged counts, by ID, the transactions that are proposed but not yet applied. A retry must not be answered from the
// state before its first attempt.
type logged struct {
	mu  sync.Mutex
	ids map[string]int
}

func (l *logged) begin(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if id == "" {
		return
	}
	if l.ids == nil {
		l.ids = map[string]int{}
	}
	l.ids[id]++
}

func (l *logged) end(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ids[id] > 1 {
		l.ids[id]--
	} else {
		delete(l.ids, id)
	}
}

// LocalRange is a fresh Range on the leader; ErrUnavailable on any other host.
func (b *Backend) LocalRange(ctx context.Context, prefix string) ([]store.Pair, store.Revision, error) {
	if err := b.Usable(); err != nil {
		return nil, 0, b.stoppedError("read "+prefix, err)
	}
	if err := b.awaitCurrent(ctx, "read "+prefix); err != nil {
		return nil, 0, err
	}
	return b.fsm.mem.Range(ctx, prefix, true)
}

// awaitCurrent returns nil once the leader's replica holds every transaction acknowledged before the call.
func (b *Backend) awaitCurrent(ctx context.Context, what string) error {
	if err := b.AwaitCommitted(ctx, what); err != nil || b.checkHistory == nil {
		return err
	}
	if err := b.checkHistory(ctx); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// AwaitCommitted returns nil once the leader's replica holds every entry that its log had committed before the call. Unlike a fresh
// read, it does not wait for Config.CheckHistory. what begins the text of an error.
//
// That requires that the leader has applied the entries of earlier terms (b.leader.ready) and still leads after the
// call began (confirmer). It applies its own entries before it acknowledges them.
func (b *Backend) AwaitCommitted(ctx context.Context, what string) error {
	if !b.IsLeader() {
		return b.raftError(what, hraft.ErrNotLeader)
	}

	b.leader.mu.Lock()
	ready, changed, term := b.leader.ready, b.leader.changed, b.leader.term
	b.leader.mu.Unlock()

	select {
	case <-ready:
	case <-changed:
		return b.raftError(what, hraft.ErrLeadershipLost)
	case <-ctx.Done():
		return b.raftError(what, ctx.Err())
	case <-b.ctx.Done(): // closed before the earlier entries were applied
		return b.Usable()
	}

	if err := b.confirms.confirm(ctx, changed); err != nil {
		return b.raftError(what, err)
	}
	if b.raft.CurrentTerm() != term {
		// This host was deposed and reelected, so ready belongs to an earlier term.
		return b.raftError(what, hraft.ErrLeadershipLost)
	}
	return nil
}

// ask runs a request on the leader: it calls local if this host leads, and forward otherwise. It retries until it has
// an answer, no leader can be expected, or ctx ends. Both functions must be idempotent.
func (b *Backend) ask(ctx context.Context, what string, local func() error, forward remote) error {
	var last error
	backoff := wait.Backoff{Min: retryPause, Max: maxPause}
	for {
		changed := b.leaderChanged()
		leader, known := b.Leader()
		if err := b.Usable(); err != nil {
			return err
		}

		switch {
		case known && leader == b.node:
			last = local()
		case known && b.forward == nil:
			return fmt.Errorf("%s: host %s is the leader and there is no way to ask it: %w", what, leader, errdefs.ErrUnavailable)
		case known:
			last = b.whileLeader(ctx, leader, forward)
		}
		isFinal := last == nil || !errdefs.IsUnavailable(last) && ctx.Err() == nil
		if known && isFinal {
			return last
		}

		// Retry even if the leader failed to answer. Raft needs a heartbeat timeout to notice a dead leader, and a
		// broken connection does not prove one.
		until := time.Now().Add(backoff.Next())
		if !known {
			if b.logs.diskFullErr() != nil && b.onlyVoter() {
				if err := b.logs.probe(); err != nil {
					return fmt.Errorf("%s: %w", what, err) // a sole voter cannot elect itself while its disk is full
				}
			}
			if giveUp, why := b.leaderDeadline(); !time.Now().Before(giveUp) {
				return noLeader(what, why, last)
			}
		}

		b.pause(ctx, until, changed)
		if ctx.Err() != nil {
			return b.timeout(ctx, what, last)
		}
	}
}

// remote makes a request of another host.
type remote func(ctx context.Context, leader string) error

// whileLeader forwards a request to leader, and cancels the request if another host becomes the leader. A leader that
// hangs keeps its connections open, and never answers.
func (b *Backend) whileLeader(ctx context.Context, leader string, forward remote) error {
	tenure, end := context.WithCancel(ctx) // ends when another host leads
	defer end()

	go func() {
		for tenure.Err() == nil {
			changed := b.leaderChanged()
			if now, known := b.Leader(); known && now != leader {
				end()
			}

			select {
			case <-changed:
			case <-tenure.Done():
			}
		}
	}()

	err := forward(tenure, leader)
	if err != nil && tenure.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("host %s leads no more: %w", leader, errdefs.ErrUnavailable)
	}
	return err
}

// pause sleeps until the given time, or until the leader changes, ctx ends or the backend closes.
func (b *Backend) pause(ctx context.Context, until time.Time, changed <-chan struct{}) {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-changed:
	case <-timer.C:
	case <-ctx.Done():
	case <-b.ctx.Done():
	}
}

func noLeader(what, why string, last error) error {
	if last != nil {
		return fmt.Errorf("%s: no leader: %s: %w", what, why, last)
	}
	return fmt.Errorf("%s: no leader: %s: %w", what, why, errdefs.ErrUnavailable)
}

// timeout returns the error for an ended ctx. Its first class is ErrUnavailable, because ctx may have been canceled for
// lack of a leader rather than by the caller.
func (b *Backend) timeout(ctx context.Context, what string, last error) error {
	if last == nil {
		_, why := b.leaderDeadline()
		last = errors.New(why)
	}
	return fmt.Errorf("%s: no leader answered in time: %s (%w, %w)", what, last.Error(), errdefs.ErrUnavailable, context.Cause(ctx))
}

// Usable returns an error if the replica has stopped (see Err) or is closed.
func (b *Backend) Usable() error {
	if err := b.fsm.failed(); err != nil {
		return fmt.Errorf("the store stopped on this host: %w (%w)", err, errdefs.ErrFailedPrecondition)
	}
	if b.ctx.Err() != nil {
		return store.ErrClosed
	}
	return nil
}

// stoppedError turns the error of a stopped replica into ErrUnavailable, so that a forwarding host retries with the
// next leader.
func (b *Backend) stoppedError(what string, err error) error {
	return fmt.Errorf("%s: host %s leads no more: %s: %w", what, b.node, err.Error(), errdefs.ErrUnavailable)
}

// raftError classifies a raft error as ErrUnavailable: a retry may succeed later or elsewhere.
func (b *Backend) raftError(what string, err error) error {
	if errdefs.IsResourceExhausted(err) { // this host's disk is full; the next leader may have room
		return fmt.Errorf("%s: host %s: %s: %w", what, b.node, err.Error(), errdefs.ErrUnavailable)
	}
	if errors.Is(err, hraft.ErrNotLeader) {
		if leader, ok := b.Leader(); ok {
			return fmt.Errorf("%s: host %s is the leader, not %s: %w", what, leader, b.node, errdefs.ErrUnavailable)
		}
		return fmt.Errorf("%s: host %s is not the leader: %w", what, b.node, errdefs.ErrUnavailable)
	}
	return fmt.Errorf("%s: %w (%w)", what, err, errdefs.ErrUnavailable)
}

// await waits for a raft future or for ctx. A future cannot be canceled, so one goroutine keeps waiting until raft
// commits, loses leadership or shuts down.
func await[T any](ctx context.Context, b *Backend, future func() (T, error)) (T, error) {
	type answer struct {
		v   T
		err error
	}

	done := make(chan answer, 1)
	if !b.pending.begin() {
		var none T
		return none, hraft.ErrRaftShutdown
	}

	go func() {
		v, err := future()
		b.pending.end()
		done <- answer{v, err}
	}()

	select {
	case a := <-done:
		return a.v, a.err
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	case <-b.gone: // raft has shut down; prefer an answer that has arrived as well
		select {
		case a := <-done:
			return a.v, a.err
		default:
			var none T
			return none, hraft.ErrRaftShutdown
		}
	}
}

// awaitFuture is await for a future without a result.
func awaitFuture[F hraft.Future](ctx context.Context, b *Backend, do func() F) error {
	_, err := await(ctx, b, func() (struct{}, error) { return struct{}{}, do().Error() })
	return err
}

// futures counts pending raft futures.
type futures struct {
	mu     sync.Mutex
	open   int
	closed bool
}

// begin adds a future. It returns false after close.
func (q *futures) begin() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.open++
	}
	return !q.closed
}

func (q *futures) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open--
}

// close rejects new futures and returns the number of pending ones.
func (q *futures) close() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	return q.open
}

// stopRaft rejects new futures, waits briefly for pending ones, and shuts raft down. Raft never completes a future that is
// committed but unapplied at shutdown, which would leak its goroutine.
func (b *Backend) stopRaft() error {
	for began := time.Now(); b.pending.close() > 0 && time.Since(began) < answerGrace; {
		<-time.After(time.Millisecond)
	}
	return b.raft.Shutdown().Error()
}

func list(ids []string) string { return strings.Join(ids, ", ") }
