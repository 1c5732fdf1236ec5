package raft

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// watchSilence tells a busy leader from a dead one, so that only a dead one is replaced quickly.
//
// A follower runs raft with busyTimeout, and lowers that to heartbeatTimeout once it gives its leader up. Raft then checks its
// timer at once. The opposite order would fail on a follower that is busy itself: it could not raise the timeout in time.
func (b *Backend) watchSilence(acknowledges func(ctx context.Context, id string) bool) {
	for b.ctx.Err() == nil {
		changed := b.leaderChanged()
		leader, known := b.Leader()
		heard := b.LastContact()

		var recheck <-chan time.Time
		switch {
		case !known || leader == b.node: // noteLeader has set the timeout
		case b.Slack() > 0: // a spare has its own; see stillWaits
			b.follow(leader, heartbeatTimeout)
			recheck = time.After(spareBeat)
		case time.Since(heard) < silence:
			b.follow(leader, busyTimeout)
			recheck = time.After(time.Until(heard.Add(silence)))
		default:
			b.awaitSilentLeader(leader, heard, acknowledges)
			if b.LastContact().After(heard) {
				continue
			}
			b.follow(leader, heartbeatTimeout)
			recheck = time.After(beat)
		}

		select {
		case <-changed:
		case <-recheck:
		case <-b.ctx.Done():
		}
	}
}

// awaitSilentLeader waits until a leader is overdue: heartbeatTimeout after it was heard, or busyTimeout if its kernel still
// acknowledges. As in raft, a random part keeps the followers from splitting their votes.
func (b *Backend) awaitSilentLeader(leader string, heard time.Time, acknowledges func(context.Context, string) bool) {
	jitter := rand.N(heartbeatTimeout)

	// The probe's time counts from now, because a busy follower may have noticed the silence late.
	probe, cancel := context.WithTimeout(b.ctx, heartbeatTimeout-silence+jitter)
	defer cancel()

	if acknowledges(probe, leader) {
		wait.Sleep(b.ctx, time.Until(heard.Add(busyTimeout+jitter)))
		return
	}
	<-probe.Done()
}

// follow sets raft's timeout, unless the leader has changed meanwhile.
func (b *Backend) follow(leader string, timeout time.Duration) {
	b.leader.mu.Lock()
	defer b.leader.mu.Unlock()

	if b.leader.id == leader {
		b.pace(timeout)
	}
}
