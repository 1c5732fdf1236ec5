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

// patient is a transport that keeps the entries for an absent follower, and sends them again when it answers a heartbeat.
//
// Raft doubles its pause after each failure to replicate, up to ten seconds, and nothing cuts a pause short. A follower that
// returns would hear from its leader at once, and yet stay behind for that long.
type patient struct {
	*hraft.NetworkTransport
	closed <-chan struct{}
	vet    func(hraft.ServerID) error // see Config.CheckFollower
	waits  func(id string) bool       // see Config.Waits
	beats  beats
	acks   acks
	raft   atomic.Pointer[hraft.Raft] // nil until it has started

	mu     sync.Mutex
	absent map[hraft.ServerID]chan struct{} // whose last heartbeat has failed; the next one's end closes the channel
}

// withPatience returns the transport for raft's own use. The caller tells it of that raft.
func withPatience(ctx context.Context, network *hraft.NetworkTransport, c Config) *patient {
	p := &patient{NetworkTransport: network, closed: ctx.Done(), absent: map[hraft.ServerID]chan struct{}{}}
	p.waits, p.beats.followers = c.Waits, map[hraft.ServerID]*pulse{}
	p.vet = func(id hraft.ServerID) error {
		if c.CheckFollower == nil {
			return nil
		}
		return c.CheckFollower(ctx, string(id))
	}
	return p
}

// AppendEntries implements raft.Transport.
func (t *patient) AppendEntries(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if isHeartbeat(req) {
		return t.heartbeat(id, to, req, resp)
	}

	send := func() error {
		if err := t.vet(id); err != nil {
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

// heartbeat sends a heartbeat. One for a spare waits until it is due.
func (t *patient) heartbeat(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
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

// exchange sends one message, which stands in for a heartbeat if it is accepted.
func (t *patient) exchange(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	if slices.ContainsFunc(req.Entries, func(e *hraft.Log) bool { return e.Type == hraft.LogConfiguration }) {
		t.beats.hurry(id) // it may be a spare no more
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
func (t *patient) hearsRarely(id hraft.ServerID) bool {
	r := t.raft.Load()
	return r != nil && isSpare(r, id) && (t.waits == nil || t.waits(string(id)))
}

// InstallSnapshot implements raft.Transport.
func (t *patient) InstallSnapshot(
	id hraft.ServerID, to hraft.ServerAddress, req *hraft.InstallSnapshotRequest, resp *hraft.InstallSnapshotResponse, data io.Reader,
) error {
	if err := t.vet(id); err != nil {
		return err
	}

	err := t.NetworkTransport.InstallSnapshot(id, to, req, resp, data)
	if err == nil && resp.Success {
		t.acks.note(id, &hraft.AppendEntriesRequest{Term: req.Term, PrevLogEntry: req.LastLogIndex, LeaderCommitIndex: req.LastLogIndex})
	}
	return err
}

// awaitLog reports whether a follower acknowledges all that is in the log now, within catchUpWait.
func (t *patient) awaitLog(ctx context.Context, id hraft.ServerID) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()

	r := t.raft.Load()
	_, err := t.acks.await(ctx, id, r.CurrentTerm(), r.LastIndex())
	return err == nil
}

func (t *patient) noteHeartbeat(id hraft.ServerID, err error) {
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

// awaitReturn reports whether a follower was absent and is back. Raft's heartbeats go on for as long as it waits.
func (t *patient) awaitReturn(id hraft.ServerID, term uint64) bool {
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
			return false // the failed heartbeat was of an earlier term
		case <-t.closed:
			return false
		}
	}
	return false
}

// leads reports whether this host still leads in a term, with id among its followers.
func (t *patient) leads(id hraft.ServerID, term uint64) bool {
	r := t.raft.Load()
	if r == nil || r.State() != hraft.Leader || r.CurrentTerm() != term {
		return false
	}
	return slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s hraft.Server) bool { return s.ID == id })
}
