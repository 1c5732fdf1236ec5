package raft

import (
	"context"
	"fmt"

	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
)

// History returns how the replica has come to its state.
func (b *Backend) History() history.History { return history.Of(b.fsm.mem) }

// prepared passes a transaction through Config.Prepare. Each term of each start is a tenure.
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

// Committed returns the last entry that raft has committed on this host since Open, if the log still has it. It may be no
// transaction, but raft never applies another that a leader puts in its place.
func (b *Backend) Committed() Mark {
	var entry hraft.Log
	if b.logs.GetLog(b.raft.CommitIndex(), &entry) != nil {
		return Mark{}
	}
	return Mark{entry.Index, entry.Term}
}

// Lacks reports whether this host leads without an entry that a peer has applied or committed, which raft rules out unless disks
// have gone back in time. The peer was at index, at and committed, and afterwards in term, which is 0 if unknown.
//
// It needs no quorum, so a new leader can ask before it replicates.
func (b *Backend) Lacks(index uint64, at history.Position, committed Mark, term uint64) bool {
	own := b.Term()
	if !b.IsLeader() || (term == 0 || term > own) && !b.onlyVoter() {
		return false // a later leader may have committed it
	}

	var entry hraft.Log
	lacks := max(index, committed.Index) > b.raft.LastIndex() || b.logs.GetLog(committed.Index, &entry) == nil && entry.Term != committed.Term

	if at.Txn != "" && b.logs.GetLog(uint64(at.Rev), &entry) == nil {
		t, _ := decodeCommand(entry.Data)
		lacks = lacks || entry.Type != hraft.LogCommand || t.ID != "" && t.ID != at.Txn
	}
	return lacks && b.Term() == own
}
