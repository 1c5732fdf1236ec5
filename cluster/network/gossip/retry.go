package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// The pause between two rounds of retries.
const (
	retryMin  = 500 * time.Millisecond
	retryMax  = 4 * time.Second
	retryIdle = 2 * time.Second // nobody is absent
)

// retryPerMember scales the minimum pause with the cluster's size. All members call an absent member, and their calls
// must not overload a member that was only too busy to answer probes.
const retryPerMember = 100 * time.Millisecond

// retry keeps contacting absent peers, with backoff.
func (g *Gossip) retry(ctx context.Context) {
	backoff := wait.Backoff{Min: retryMin, Max: retryMax}
	backoff.Next() // skips the shortest pause, since the first round starts without one

	for {
		peers := g.cfg.Layer.Peers()
		absent := g.absent(peers)
		n, err := g.Join(ctx, absent)
		if n > 0 || len(absent) == 0 {
			backoff.Reset()
		} else {
			g.cfg.Log.Debug("absent members do not answer", "count", len(absent), "err", err)
		}

		pause := retryIdle
		if len(absent) > 0 {
			pause = backoff.Next()
		}
		if !wait.Sleep(ctx, jitter(pause, len(peers))) {
			return
		}
	}
}

// jitter returns a random pause that suits the number of members, so that they do not call in step.
func jitter(pause time.Duration, members int) time.Duration {
	mean := max(pause, min(time.Duration(members)*retryPerMember, retryMax))
	return mean/2 + rand.N(mean)
}

func (g *Gossip) absent(peers []Peer) []Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return p.ID == g.cfg.ID || g.cfg.Layer.Alive(p.ID) })
}
