package raft

import (
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
)

// patient is a transport that keeps the entries for an absent follower, and sends them again when it answers a heartbeat.
//
// Raft doubles its pause after each failure to replicate, up to ten seconds, and nothing cuts a pause short. A follower that
// returns would hear from its leader at once, and yet stay behind for that long.
type patient struct {
	hedged
	closed <-chan struct{}

	mu     sync.Mutex
	absent map[hraft.ServerID]chan struct{} // whose last heartbeat has failed; the next one's end closes the channel
}

// withPatience returns the transport for raft's own use.
func withPatience(t hraft.Transport, closed <-chan struct{}) hraft.Transport {
	network, ok := t.(hedged)
	if !ok {
		return t
	}
	return &patient{hedged: network, closed: closed, absent: map[hraft.ServerID]chan struct{}{}}
}

// AppendEntries implements raft.Transport.
func (t *patient) AppendEntries(id hraft.ServerID, to hraft.ServerAddress, req *hraft.AppendEntriesRequest, resp *hraft.AppendEntriesResponse) error {
	err := t.hedged.AppendEntries(id, to, req, resp)
	switch {
	case isHeartbeat(req):
		t.noteHeartbeat(id, err)
	case err != nil && t.awaitReturn(id):
		return t.hedged.AppendEntries(id, to, req, resp)
	}
	return err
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

// awaitReturn reports whether a follower was absent and is back.
func (t *patient) awaitReturn(id hraft.ServerID) bool {
	for waited := false; ; waited = true {
		t.mu.Lock()
		next := t.absent[id]
		t.mu.Unlock()
		if next == nil {
			return waited
		}

		select {
		case <-next:
		case <-time.After(2 * ioTimeout):
			return false // there are no heartbeats: this host no longer leads, or the follower was removed
		case <-t.closed:
			return false
		}
	}
}
