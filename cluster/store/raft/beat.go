package raft

import (
	"slices"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/runtime/wait"
)

// isSpare reports whether a member is a spare: a non-voter in a cluster of more than MaxVoters members. No election
// waits for a spare, so a spare need not detect a lost leader quickly. It gets a heartbeat only every spareBeat, which
// saves most of a large idle cluster's work.
func isSpare(r *hraft.Raft, id hraft.ServerID) bool {
	all := r.GetConfiguration().Configuration().Servers
	return len(all) > MaxVoters && slices.ContainsFunc(all, func(s hraft.Server) bool { return s.ID == id && s.Suffrage != hraft.Voter })
}

// beats records when each follower has answered, and holds a spare's heartbeats back until they are due.
type beats struct {
	mu        sync.Mutex
	followers map[hraft.ServerID]*beatState
}

// beatState determines when a follower's next heartbeat is due.
type beatState struct {
	heard    time.Time // send time of the last accepted message; zero: a heartbeat is due now
	answered time.Time // when the follower last accepted a message
	hurried  wait.Wakeup
}

// of returns a follower's beatState. The caller holds s.mu.
func (s *beats) of(id hraft.ServerID) *beatState {
	if s.followers[id] == nil {
		s.followers[id] = &beatState{hurried: wait.NewWakeup()}
	}
	return s.followers[id]
}

// await blocks until the follower's last accepted message is older than every, hurry is called, or closed is closed.
func (s *beats) await(id hraft.ServerID, every time.Duration, closed <-chan struct{}) {
	for {
		s.mu.Lock()
		p := *s.of(id)
		s.mu.Unlock()

		left := time.Until(p.heard.Add(every))
		if left <= 0 {
			return
		}

		select {
		case <-time.After(left):
		case <-p.hurried:
			return
		case <-closed:
			return
		}
	}
}

// accepted notes that a follower has accepted a message that was sent at that time.
func (s *beats) accepted(id hraft.ServerID, sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.of(id)
	p.answered = time.Now()
	if sent.After(p.heard) {
		p.heard = sent
	}
}

// hurry makes a follower's heartbeat due.
func (s *beats) hurry(id hraft.ServerID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	p := s.of(id)
	p.heard = time.Time{}
	p.hurried.Send()
}

// lastAnswer returns when a follower last accepted a message.
func (s *beats) lastAnswer(id hraft.ServerID) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.of(id).answered
}
