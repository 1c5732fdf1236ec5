package raft

import (
	"context"
	"sync"

	hraft "github.com/hashicorp/raft"
)

// acks records how much of the leader's log each follower has acknowledged. Only raft's replication counts, not
// heartbeats or the extra messages with which nudge.go announces a commit. The zero value is usable.
type acks struct {
	mu   sync.Mutex
	last map[hraft.ServerID]ack
}

// ack says that a follower had the log up to index in a term, and knew it to be committed up to commit.
type ack struct {
	term, index, commit uint64
	outdated            chan struct{} // closed when a newer ack replaces this one
}

// of returns a follower's last ack. The caller holds s.mu.
func (s *acks) of(id hraft.ServerID) ack {
	if s.last == nil {
		s.last = map[hraft.ServerID]ack{}
	}
	if s.last[id].outdated == nil {
		s.last[id] = ack{outdated: make(chan struct{})}
	}
	return s.last[id]
}

// note records that a follower has accepted req.
func (s *acks) note(id hraft.ServerID, req *hraft.AppendEntriesRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()

	close(s.of(id).outdated)
	s.last[id] = ack{req.Term, req.PrevLogEntry + uint64(len(req.Entries)), req.LeaderCommitIndex, make(chan struct{})}
}

// await waits until a follower has acknowledged the log up to index in the given term. It fails only if ctx ends.
func (s *acks) await(ctx context.Context, id hraft.ServerID, term, index uint64) (ack, error) {
	for {
		s.mu.Lock()
		has := s.of(id)
		s.mu.Unlock()

		if has.term == term && has.index >= index {
			return has, nil
		}

		select {
		case <-has.outdated:
		case <-ctx.Done():
			return ack{}, ctx.Err()
		}
	}
}
