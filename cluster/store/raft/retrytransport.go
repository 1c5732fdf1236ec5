package raft

import (
	"context"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	hraft "github.com/hashicorp/raft"
)

// retryTransport wraps raft's transport. It holds the entries for an unreachable follower, and resends them as soon as
// the follower answers a heartbeat. It also delays the heartbeats to spares, the non-voters of a large cluster.
//
// Raft doubles its pause after each failure to replicate, up to ten seconds, and nothing cuts a pause short. A follower that
// returns would hear from its leader at once, and yet stay behind for that long.
type retryTransport struct {
	*hraft.NetworkTransport
	closed        <-chan struct{}
	checkFollower func(hraft.ServerID) error // fails unless the follower's applied transactions match this host's
	beats         beats                      // when each follower's next heartbeat is due; hurry makes it due now
	acks          acks                       // how much of the log each follower has acknowledged
	raft          atomic.Pointer[hraft.Raft] // nil until raft has started

	mu sync.Mutex
	// absent has a channel for each follower that missed its last heartbeat. The end of the next heartbeat closes it.
	absent map[hraft.ServerID]chan struct{}
}

// newRetryTransport wraps network. The caller must set the field raft once raft has started.
func newRetryTransport(ctx context.Context, network *hraft.NetworkTransport, c Config) *retryTransport {
	p := &retryTransport{NetworkTransport: network, closed: ctx.Done(), absent: map[hraft.ServerID]chan struct{}{}}
	p.beats.followers = map[hraft.ServerID]*beatState{}
	p.checkFollower = func(id hraft.ServerID) error {
		if c.CheckFollower == nil {
			return nil
		}
		return c.CheckFollower(ctx, string(id))
	}
	return p
}

// AppendEntries implements raft.Transport.
func (t *retryTransport) AppendEntries(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if isHeartbeat(req) {
		return t.heartbeat(id, to, req, resp)
	}

	send := func() error {
		if err := t.checkFollower(id); err != nil {
			return err
		}
		err := t.exchange(id, to, req, resp)
		if err == nil && resp.Success {
			t.acks.note(id, req)
		}
		return err
	}

	err := send()
	if err != nil && t.awaitReturn(id, req.Term) {
		return send()
	}
	return err
}

func isHeartbeat(req *hraft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.LeaderCommitIndex == 0 && len(req.Entries) == 0
}

// heartbeat sends a heartbeat. A heartbeat to a spare is delayed until it is due.
func (t *retryTransport) heartbeat(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if t.hearsRarely(id) {
		t.beats.await(id, spareBeat, t.closed)
		if !t.leads(id, req.Term) {
			return hraft.ErrLeadershipLost
		}
	}

	err := t.exchange(id, to, req, resp)
	t.noteHeartbeat(id, err)
	return err
}

// exchange sends one AppendEntries request. Any accepted request counts as a heartbeat.
func (t *retryTransport) exchange(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if slices.ContainsFunc(req.Entries, func(e *hraft.Log) bool { return e.Type == hraft.LogConfiguration }) {
		t.beats.hurry(id) // after the configuration change, the follower may no longer be a spare
	}

	sent := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && resp.Success {
		t.beats.accepted(id, sent)
	} else {
		t.beats.hurry(id)
	}
	return err
}

// hearsRarely reports whether a message every spareBeat is enough for a follower.
func (t *retryTransport) hearsRarely(id hraft.ServerID) bool {
	r := t.raft.Load()
	return r != nil && isSpare(r, id)
}

// InstallSnapshot implements raft.Transport.
func (t *retryTransport) InstallSnapshot(
	id hraft.ServerID, to hraft.ServerAddress, req *hraft.InstallSnapshotRequest, resp *hraft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.checkFollower(id); err != nil {
		return err
	}

	err := t.NetworkTransport.InstallSnapshot(id, to, req, resp, data)
	if err == nil && resp.Success {
		t.acks.note(id, &hraft.AppendEntriesRequest{Term: req.Term, PrevLogEntry: req.LastLogIndex, LeaderCommitIndex: req.LastLogIndex})
	}
	return err
}

// awaitLog reports whether a follower acknowledges the current last log entry within catchUpWait.
func (t *retryTransport) awaitLog(ctx context.Context, id hraft.ServerID) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()

	r := t.raft.Load()
	_, err := t.acks.await(ctx, id, r.CurrentTerm(), r.LastIndex())
	return err == nil
}

// noteHeartbeat wakes awaitReturn, and marks the follower as absent if the heartbeat failed.
func (t *retryTransport) noteHeartbeat(id hraft.ServerID, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if next := t.absent[id]; next != nil {
		close(next)
		delete(t.absent, id)
	}
	if err != nil {
		t.absent[id] = make(chan struct{})
	}
}

// awaitReturn waits until an absent follower answers one of the heartbeats that raft keeps sending. It returns false if
// the follower was not absent, the heartbeats stop, this host no longer leads the follower, or the backend closes.
func (t *retryTransport) awaitReturn(id hraft.ServerID, term uint64) bool {
	for waited := false; t.leads(id, term); waited = true {
		t.mu.Lock()
		next := t.absent[id]
		t.mu.Unlock()
		if next == nil {
			return waited
		}

		select {
		case <-next:
		case <-time.After(2 * ioTimeout):
			return false // a heartbeat would have ended by now, so the failed one was of an earlier term
		case <-t.closed:
			return false
		}
	}
	return false
}

// leads reports whether this host still leads in a term, with id among its followers.
func (t *retryTransport) leads(id hraft.ServerID, term uint64) bool {
	r := t.raft.Load()
	if r == nil || r.State() != hraft.Leader || r.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s hraft.Server) bool { return s.ID == id })
}
