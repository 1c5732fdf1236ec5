package endpointsync

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// ProbeMembers detects unresponsive members ahead of a Publish. It calls every live member in the background. Publish
// does not wait for a member while that call has been unanswered for longer than timeout.
func (r *Replicator) ProbeMembers(ctx context.Context, timeout time.Duration) {
	for _, n := range r.host.Live() {
		if timedOut, ok := r.probes.begin(n.ID); ok {
			go r.probe(ctx, n.ID, timeout, timedOut)
		}
	}
}

// probe calls a member, and closes timedOut if that takes longer than timeout.
func (r *Replicator) probe(ctx context.Context, id node.ID, timeout time.Duration, timedOut chan<- struct{}) {
	defer r.probes.end(id)
	timer := time.AfterFunc(timeout, func() { close(timedOut) })
	defer timer.Stop()

	// The call outlasts the timeout, for a Publish that comes later.
	ctx, cancel := context.WithTimeout(ctx, timeout+callTimeout)
	defer cancel()

	// The call asks for the endpoint records of the host with the empty ID. There is no such host, so every version of
	// minictl sends an empty reply. Only the call's duration matters.
	_, _ = callSnapshots.Do(ctx, r.host, id, snapshotsRequest{Owners: []string{""}})
}

// probes holds the unanswered probes, at most one for each member. The zero value is ready for use.
type probes struct {
	mu      sync.Mutex
	pending map[node.ID]chan struct{}
}

// begin registers a probe of a member, unless one is pending.
func (p *probes) begin(id node.ID) (timedOut chan<- struct{}, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.pending[id] != nil {
		return nil, false
	}
	if p.pending == nil {
		p.pending = map[node.ID]chan struct{}{}
	}
	p.pending[id] = make(chan struct{})
	return p.pending[id], true
}

func (p *probes) end(id node.ID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.pending, id)
}

// timedOut returns a channel that is closed if the member's pending probe times out. Without a probe the channel is nil.
func (p *probes) timedOut(id node.ID) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pending[id]
}
