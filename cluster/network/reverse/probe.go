package reverse

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// A dial-out member accepts no connections, usually because it is behind NAT. It is reached over a link, a connection
// that it opens itself and keeps open.

const (
	callGrace    = 5 * time.Second // for the members to notice that this host listens again
	restartGrace = time.Minute     // for a daemon that has hung up to come back
	holderWait   = time.Second     // for the holder of a link to show that it is still there
)

// Probe returns nil if the daemon of a dial-out member answers in time.
func (ls *Links) Probe(ctx context.Context, id node.ID, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	s, err := ls.open(ctx, id)
	if err == nil {
		s.Close()
	}
	return err
}

// Starting reports whether it is too early to conclude anything from a missing link.
func (ls *Links) Starting() bool { return time.Since(ls.started) < callGrace }

// HungUp reports whether a member has just closed its link. Its host was up then, as it is while only its daemon restarts.
func (ls *Links) HungUp(id node.ID) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	at, ok := ls.hungUp[id]

	return ok && time.Since(at) < restartGrace
}

// HasOtherRun reports whether a daemon other than the given run answers on a member's link. A run is the random ID that
// a daemon picks when it opens its port. Two live runs of one member mean that its disk was cloned, which addresses
// behind NAT cannot show.
func (ls *Links) HasOtherRun(ctx context.Context, id node.ID, run string) bool {
	ls.mu.Lock()
	l := ls.accepted[id]
	ls.mu.Unlock()
	if l == nil || l.run == run {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, holderWait)
	defer cancel()

	s, err := l.open(ctx, id)
	if err == nil {
		s.Close()
	}
	return err == nil
}
