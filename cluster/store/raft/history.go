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

// Lacks reports whether this host leads without an entry that a peer has applied, which raft rules out unless disks have gone
// back in time. The peer was at index and at, and afterwards in term, which is 0 if unknown.
//
// It needs no quorum, so a new leader can ask before it replicates.
func (b *Backend) Lacks(index uint64, at history.Position, term uint64) bool {
	own := b.Term()
	if !b.IsLeader() || (term == 0 || term > own) && !b.onlyVoter() {
		return false // a later leader may have committed it
	}

	lacks := index > b.raft.LastIndex()

	var entry hraft.Log
	if at.Txn != "" && b.logs.GetLog(uint64(at.Rev), &entry) == nil {
		t, _ := decodeCommand(entry.Data)
		lacks = lacks || entry.Type != hraft.LogCommand || t.ID != "" && t.ID != at.Txn
	}
	return lacks && b.Term() == own
}
