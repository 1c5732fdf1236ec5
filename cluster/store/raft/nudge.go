package raft

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/containerd/errdefs"
	hraft "github.com/hashicorp/raft"
)

// nudger sends followers the commit index as soon as it advances.
//
// Raft announces a commit only with its next message, or after CommitTimeout. A short timeout makes an idle leader send
// dozens of messages a second to every host, and a long one delays commits on followers by a second. A barrier after
// each transaction would cost a second write to every disk. With nudges, three hosts on one machine apply a transaction
// 1 ms after its reply rather than 84 ms, and exchange 9 messages a second per follower when idle rather than 22.
//
// A nudge is an AppendEntries without entries, sent beside raft's own stream. It states that this host led in term T,
// and that the entry at index I, written in term P, is committed. A follower that has that entry applies up to it. Any
// other rejects the nudge, without effect. The statement stays true if it arrives late or after this host has stepped
// down.
type nudger struct {
	b *Backend

	mu     sync.Mutex
	closed bool
	peers  map[string]*nudge
}

// nudge tracks one follower. At most one goroutine sends to it.
type nudge struct {
	busy  bool
	again bool // something was committed while busy
}

func newNudger(b *Backend) *nudger { return &nudger{b: b, peers: map[string]*nudge{}} }

// broadcast starts nudging all followers. It does not block.
func (n *nudger) broadcast() {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed || n.b.followers == nil { // a backend without a network reaches nobody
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
		x.again = x.busy
		if !x.busy {
			x.busy = true
			n.b.running.Go(func() { n.send(p.ID, x) })
		}
	}
}

// close prevents new nudges. The caller waits for those in flight.
func (n *nudger) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
}

// send nudges one follower until it has caught up or raft's own commit timeout takes over.
func (n *nudger) send(id string, x *nudge) {
	for {
		ctx, cancel := context.WithTimeout(n.b.ctx, commitTimeout)
		n.inform(ctx, hraft.ServerID(id))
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

// inform sends a follower the current commit index. Errors are ignored, because raft retries an unreachable follower.
//
// A commit does not wait for the spares, the non-voters of a large cluster, so most spares would reject an immediate
// nudge. A spare is nudged only after it has acknowledged the entries, and only if they carried an older commit index.
// A busy leader thus sends fewer messages.
func (n *nudger) inform(ctx context.Context, id hraft.ServerID) {
	if !isSpare(n.b.raft, id) {
		_ = n.reach(ctx, id)
		return
	}

	req, err := n.message()
	if err != nil {
		return
	}

	if has, err := n.b.followers.acks.await(ctx, id, req.Term, req.PrevLogEntry); err == nil && has.commit < req.LeaderCommitIndex {
		_ = n.tell(id, req)
	}
}

// reach returns nil once a follower has accepted a nudge for the current commit index.
func (n *nudger) reach(ctx context.Context, id hraft.ServerID) error {
	req, err := n.message()
	if err != nil {
		return err
	}
	if err := n.tell(id, req); !errors.Is(err, errBehind) {
		return err
	}

	// The follower lacks the committed entry. Wait until raft has replicated the entry, and nudge again.
	if _, err := n.b.followers.acks.await(ctx, id, req.Term, req.PrevLogEntry); err != nil {
		return fmt.Errorf("host %s has not received entry %d yet: %w", id, req.PrevLogEntry, err)
	}
	return n.tell(id, req)
}

var errBehind = fmt.Errorf("it lacks entries of the log: %w", errdefs.ErrUnavailable)

// tell sends one nudge.
func (n *nudger) tell(id hraft.ServerID, req *hraft.AppendEntriesRequest) error {
	var resp hraft.AppendEntriesResponse
	switch err := n.b.trans.AppendEntries(id, hraft.ServerAddress(id), req, &resp); {
	case err != nil:
		return fmt.Errorf("%w (%w)", err, errdefs.ErrUnavailable)
	case resp.Term > req.Term:
		return fmt.Errorf("host %s knows a newer leader: %w", id, errdefs.ErrUnavailable)
	case !resp.Success:
		return errBehind
	}
	return nil
}

// message returns a nudge for the current commit index.
func (n *nudger) message() (*hraft.AppendEntriesRequest, error) {
	index := n.b.raft.CommitIndex()
	var entry hraft.Log
	err := n.b.logs.GetLog(index, &entry)
	req, lost := n.b.heartbeat() // an empty request for the current term; fails unless this host still leads
	if lost != nil {
		return nil, lost
	}
	if err != nil {
		return nil, fmt.Errorf("read entry %d: %w", index, err)
	}
	req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = index, entry.Term, index
	return req, nil
}
