package raft

import (
	"context"
	"math/rand/v2"
	"time"
)

// probeFunc is Config.Acknowledges.
type probeFunc func(ctx context.Context, id string) bool

// watchSilence tells a busy leader from a dead one, so that only a dead one is replaced quickly.
//
// A follower runs raft with busyTimeout, and lowers that to heartbeatTimeout once it gives its leader up. Raft then checks its
// timer at once. The opposite order would fail on a follower that is busy itself: it could not raise the timeout in time.
func (b *Backend) watchSilence(acknowledges probeFunc) {
	for b.ctx.Err() == nil {
		b.leader.mu.Lock()
		leader, changed := b.leader.id, b.leader.changed
		b.leader.mu.Unlock()

		heard := b.LastContact()
		switch {
		case leader == "" || leader == b.node: // noteLeader has set the timeout
			b.awaitChange(changed, nil)
		case b.Slack() > 0: // a spare has its own timeout; see stillWaits
			b.follow(leader, heartbeatTimeout)
			b.awaitChange(changed, time.After(spareBeat))
		case time.Since(heard) < silence:
			b.follow(leader, busyTimeout)
			b.awaitChange(changed, time.After(time.Until(heard.Add(silence))))
		default:
			overdue := b.probeLeader(leader, heard, acknowledges)
			b.awaitChange(changed, time.After(time.Until(overdue)))
			if b.LastContact().Equal(heard) {
				b.follow(leader, heartbeatTimeout)
				b.awaitChange(changed, time.After(beat))
			}
		}
	}
}

// probeLeader returns when a silent leader is to be given up. As in raft, a random part keeps followers from splitting their votes.
func (b *Backend) probeLeader(leader string, heard time.Time, acknowledges probeFunc) time.Time {
	// The probe's time counts from now, because a busy follower may have noticed the silence late.
	overdue := time.Now().Add(heartbeatTimeout - silence + rand.N(heartbeatTimeout))
	ctx, cancel := context.WithDeadline(b.ctx, overdue)
	defer cancel()

	if acknowledges(ctx, leader) {
		return heard.Add(busyTimeout + rand.N(longestSilence-busyTimeout))
	}
	return overdue
}

// awaitChange returns when the leader has changed, timeout fires, or the backend closes.
func (b *Backend) awaitChange(changed <-chan struct{}, timeout <-chan time.Time) {
	select {
	case <-changed:
	case <-timeout:
	case <-b.ctx.Done():
	}
}

// follow sets raft's timeout, unless the leader has changed meanwhile.
func (b *Backend) follow(leader string, timeout time.Duration) {
	b.leader.mu.Lock()
	defer b.leader.mu.Unlock()

	if b.leader.id == leader {
		b.pace(timeout)
	}
}
