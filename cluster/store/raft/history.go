package raft

import (
	"context"
	"fmt"

	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// History identifies the transactions that have led to this host's copy of the store.
func (b *Backend) History() history.History { return history.Of(b.fsm.mem) }

// prepared passes a transaction through Config.Prepare. The last argument names this host's current period as the
// leader. It changes with each Open (b.run is random) and each term.
func (b *Backend) prepared(ctx context.Context, t store.Txn) (store.Txn, error) {
	if b.prepare == nil {
		return t, nil
	}
	return b.prepare(ctx, t, b.History(), fmt.Sprintf("%s-%d", b.run, b.Term()))
}

// Mark names an entry of the log.
type Mark struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Committed returns the last entry that raft has committed on this host since Open, if the log still has the entry. The
// entry need not be a transaction. It matters anyway: raft never applies an entry that replaces a committed one.
func (b *Backend) Committed() Mark {
	var entry hraft.Log
	if b.logs.GetLog(b.raft.CommitIndex(), &entry) != nil {
		return Mark{}
	}
	return Mark{entry.Index, entry.Term}
}

// Lacks reports whether this host is the leader but lacks an entry that a peer has applied or committed. That can only
// happen if a disk was rolled back. index, at and committed are the peer's applied index, last transaction and last
// committed entry. term is the peer's term, read after the other three, or 0 if unknown.
//
// It needs no quorum, so a new leader can ask before it replicates.
func (b *Backend) Lacks(index uint64, at history.Position, committed Mark, term uint64) bool {
	own := b.Term()
	peerMayBeAhead := term == 0 || term > own
	if !b.IsLeader() || peerMayBeAhead && !b.onlyVoter() {
		return false // a later leader may have committed the entry
	}

	var entry hraft.Log
	logTooShort := max(index, committed.Index) > b.raft.LastIndex()
	lacks := logTooShort || b.logs.GetLog(committed.Index, &entry) == nil && entry.Term != committed.Term

	// After a rollback, different entries can have the same index and term. So compare the transaction IDs too.
	if at.Txn != "" && b.logs.GetLog(uint64(at.Rev), &entry) == nil {
		t, _ := decodeCommand(entry.Data) // an entry that cannot be decoded has no ID to compare
		lacks = lacks || entry.Type != hraft.LogCommand || t.ID != "" && t.ID != at.Txn
	}
	return lacks && b.Term() == own // the result holds only if this host has led throughout
}
