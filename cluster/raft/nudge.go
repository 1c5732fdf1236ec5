package raft

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"
)

// nudger tells followers what has been agreed on as soon as it has.
//
// Raft tells a follower that an entry is committed with the message after the
// one that brought the entry. When no message follows, it waits for
// CommitTimeout: either every idle leader sends dozens of messages a second to
// every host, or a container started on one host cannot see for a second what
// was just decided. A barrier after every transaction would be that next
// message, at the price of a second write to every disk. With nudges, three
// hosts on one machine have a transaction 1 ms after its answer rather than
// 84 ms, and exchange 9 messages a second and follower when idle rather than 22.
//
// A nudge is an AppendEntries without entries, sent beside raft's own stream.
// It says what a leader may always say: I led in term T; the entry at index I
// was written in term P and is committed. A follower whose log has that entry
// applies up to it; another refuses, which changes nothing. It stays true when
// it arrives late or after this host lost its leadership.
type nudger struct {
	b *Backend

	mu     sync.Mutex
	closed bool
	peers  map[string]*nudge
}

// nudge is one follower's. At most one goroutine sends to it.
type nudge struct {
	busy  bool
	again bool // something was committed while busy
}

func newNudger(b *Backend) *nudger { return &nudger{b: b, peers: map[string]*nudge{}} }

// tell starts telling all followers and returns.
func (n *nudger) tell() {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return
	}

	for _, p := range n.b.Configuration() {
		if p.ID == n.b.node {
			continue
		}
		x := n.peers[p.ID]
		if x == nil {
			x = &nudge{}
			n.peers[p.ID] = x
		}
		if x.again = x.busy; !x.busy {
			x.busy = true
			n.b.running.Go(func() { n.send(p.ID, x) })
		}
	}
}

// close makes tell do nothing; whoever closes waits for those on their way.
func (n *nudger) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
}

// send nudges one follower until it has what was committed when it began, or
// raft's own repetition takes over.
func (n *nudger) send(id string, x *nudge) {
	for {
		ctx, cancel := context.WithTimeout(n.b.ctx, commitTimeout)
		_ = n.reach(ctx, id) // an absent follower is raft's business
		cancel()
		n.mu.Lock()
		if !x.again || n.b.ctx.Err() != nil {
			x.busy = false
			n.mu.Unlock()
			return
		}
		x.again = false
		n.mu.Unlock()
	}
}

// reach nudges a follower until it holds all that is committed now.
func (n *nudger) reach(ctx context.Context, id string) error {
	for pause := time.Millisecond; ; pause *= 2 {
		req, err := n.message()
		if err != nil {
			return err
		}

		var resp hraft.AppendEntriesResponse
		err = n.b.trans.AppendEntries(hraft.ServerID(id), hraft.ServerAddress(id), req, &resp)
		switch {
		case err != nil:
			return fmt.Errorf("%w (%w)", err, errdefs.ErrUnavailable)
		case resp.Success:
			return nil
		case resp.Term > req.Term:
			return fmt.Errorf("host %s knows a newer leader: %w", id, errdefs.ErrUnavailable)
		}

		// The entry is still on its way; it overtakes nothing.
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return fmt.Errorf("host %s has not received entry %d yet: %w", id, req.PrevLogEntry, ctx.Err())
		}
	}
}

// message is the newest true thing to say.
func (n *nudger) message() (*hraft.AppendEntriesRequest, error) {
	index := n.b.raft.CommitIndex()
	var entry hraft.Log
	err := n.b.logs.GetLog(index, &entry)
	req, lost := n.b.heartbeat()
	if lost != nil {
		return nil, lost
	}
	if err != nil {
		return nil, fmt.Errorf("read entry %d: %w", index, err)
	}
	req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = index, entry.Term, index
	return req, nil
}
