package raft

import (
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
)

// leaseExtender keeps a busy leader in office. Such a leader reads its followers' answers late, although they still hear from it,
// and an election would make it busier.
//
// Raft's lease cannot be longer than heartbeatTimeout, and raising both would slow every failover. So for leaseExtension after
// a follower's last answer, raft is told of a contact as soon as it sends a heartbeat, and the exchange goes on in the background.
//
// Such a contact proves nothing: commits count replicated entries, and fresh reads use the confirmer. Raft's VerifyLeader must not
// be used, because it would take the empty response for a refusal.
type leaseExtender struct {
	spawn func(func()) // starts a goroutine that the backend waits for

	mu       sync.Mutex
	contacts map[hraft.ServerID]contact
	pending  map[heartbeatKey]*pendingHeartbeat
}

// contact is what a leader has really heard from a follower.
type contact struct {
	answered time.Time
	failed   bool // an exchange has failed since
}

type heartbeatKey struct {
	follower hraft.ServerID
	term     uint64
}

// pendingHeartbeat is a heartbeat in flight. Its resp and err are set once done is closed.
type pendingHeartbeat struct {
	done chan struct{}
	resp hraft.AppendEntriesResponse
	err  error
}

// sendFunc sends one heartbeat and waits for the answer.
type sendFunc func(*hraft.AppendEntriesResponse) error

func newLeaseExtender(spawn func(func())) *leaseExtender {
	return &leaseExtender{
		spawn:    spawn,
		contacts: map[hraft.ServerID]contact{},
		pending:  map[heartbeatKey]*pendingHeartbeat{},
	}
}

// heartbeat returns the result of send. During the extension, it returns an empty response at once: on a busy host, any wait can
// outlast the lease.
func (e *leaseExtender) heartbeat(id hraft.ServerID, term uint64, send sendFunc) (hraft.AppendEntriesResponse, error) {
	pending := e.start(heartbeatKey{follower: id, term: term}, send)
	if last := e.lastContact(id); !last.failed && time.Since(last.answered) < leaseExtension {
		return hraft.AppendEntriesResponse{}, nil
	}

	<-pending.done
	return pending.resp, pending.err
}

// start calls send in the background, unless an earlier heartbeat is still in flight. A second one would need another connection.
func (e *leaseExtender) start(key heartbeatKey, send sendFunc) *pendingHeartbeat {
	e.mu.Lock()
	defer e.mu.Unlock()

	if pending := e.pending[key]; pending != nil {
		return pending
	}

	pending := &pendingHeartbeat{done: make(chan struct{})}
	e.pending[key] = pending
	e.spawn(func() {
		pending.err = send(&pending.resp)

		e.mu.Lock()
		defer e.mu.Unlock()
		delete(e.pending, key)
		close(pending.done)
	})
	return pending
}

// noteAnswer records whether a follower has answered a message as this leader's follower. If not, its extension ends.
func (e *leaseExtender) noteAnswer(id hraft.ServerID, follows bool) {
	e.mu.Lock()
	defer e.mu.Unlock()

	last := e.contacts[id]
	last.failed = !follows
	if follows {
		last.answered = time.Now()
	}
	e.contacts[id] = last
}

func (e *leaseExtender) lastContact(id hraft.ServerID) contact {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.contacts[id]
}
