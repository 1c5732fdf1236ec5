package raft

import (
	"context"
	"sync"

	hraft "github.com/hashicorp/raft"

	"github.com/minictl/minictl/runtime/wait"
)

// A fresh read must see every transaction that was committed before it began, so a deposed leader must not answer it.

// confirmer verifies for fresh reads that this host still leads: a majority of the voters must answer a heartbeat sent
// after the read began. Reads that begin while a heartbeat is in flight share the next one.
//
// Raft's VerifyLeader is not enough. It counts non-voters, and it counts replies to earlier heartbeats. A host that was
// paused for seconds finds such replies waiting although the others have elected a new leader.
type confirmer struct {
	b *Backend

	mu      sync.Mutex
	closed  bool
	begun   uint64 // number of the newest read
	waiting int    // reads that are not answered yet
	states  map[string]*voterState
	news    chan struct{} // closed when a voter has answered
}

// voterState tracks one voter. At most one goroutine sends to it.
type voterState struct {
	busy  bool   // a goroutine is running ask for this voter
	heard uint64 // the newest read that it has confirmed
}

func newConfirmer(b *Backend) *confirmer {
	return &confirmer{b: b, states: map[string]*voterState{}, news: make(chan struct{})}
}

// close prevents new goroutines. The caller waits for the running ones.
func (c *confirmer) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
}

// confirm returns nil if this host led at some moment after the call. The caller must check that the term has not
// changed. lost is closed when leadership is lost.
func (c *confirmer) confirm(ctx context.Context, lost <-chan struct{}) error {
	c.mu.Lock()
	c.begun++
	read := c.begun
	c.waiting++
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waiting--
	}()

	for {
		confirmed, news := c.poll(read, c.b.voters())
		if confirmed {
			return nil
		}
		select {
		case <-news:
		case <-lost:
			return hraft.ErrLeadershipLost
		case <-ctx.Done():
			return ctx.Err()
		case <-c.b.ctx.Done():
			return hraft.ErrRaftShutdown
		}
	}
}

// poll reports whether a majority has confirmed a read, and starts heartbeats to the voters that have not.
func (c *confirmer) poll(read uint64, voters []string) (confirmed bool, news <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	yes := 0
	for _, id := range voters {
		v := c.states[id]
		if v == nil {
			v = &voterState{}
			c.states[id] = v
		}
		switch {
		case id == c.b.node || v.heard >= read:
			yes++
		case !v.busy && !c.closed:
			v.busy = true
			c.b.running.Go(func() { c.ask(id, v) })
		}
	}
	return 2*yes > len(voters), c.news
}

// ask sends heartbeats to one voter until it has confirmed all waiting reads.
func (c *confirmer) ask(id string, v *voterState) {
	backoff := wait.Backoff{Min: retryPause, Max: maxPause}
	for {
		c.mu.Lock()
		read := c.begun // noted before the ping is sent
		if v.busy = c.waiting > 0 && v.heard < read && !c.closed; !v.busy {
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()

		if c.ping(id) {
			c.mu.Lock()
			v.heard = read
			close(c.news)
			c.news = make(chan struct{})
			c.mu.Unlock()
			backoff.Reset()
			continue
		}

		backoff.Sleep(c.b.ctx)
	}
}

// ping sends one heartbeat and reports whether the voter accepts this host as leader.
func (c *confirmer) ping(id string) bool {
	req, err := c.b.heartbeat()
	if err != nil {
		return false
	}
	var resp hraft.AppendEntriesResponse
	err = c.b.trans.AppendEntries(hraft.ServerID(id), hraft.ServerAddress(id), req, &resp)
	return err == nil && resp.Success
}

// heartbeat returns an empty AppendEntries request for the current term, if this host leads.
func (b *Backend) heartbeat() (*hraft.AppendEntriesRequest, error) {
	// Using another leader's term would impersonate it. Terms only grow, so a term that is the same before and after
	// IsLeader is one in which this host led.
	term := b.raft.CurrentTerm()
	if !b.IsLeader() || b.raft.CurrentTerm() != term {
		return nil, hraft.ErrLeadershipLost
	}
	self := []byte(b.node)
	return &hraft.AppendEntriesRequest{
		RPCHeader: hraft.RPCHeader{ProtocolVersion: hraft.ProtocolVersionMax, ID: self, Addr: self},
		Term:      term,
		Leader:    self, //nolint:staticcheck // deprecated, but raft still reads it from older members
	}, nil
}
