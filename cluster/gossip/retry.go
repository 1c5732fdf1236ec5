package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"
)

// The pause between two rounds of retries.
const (
	retryMin  = 500 * time.Millisecond
	retryMax  = 4 * time.Second
	retryIdle = 2 * time.Second // nobody is absent
)

// retryFanout is how many absent peers a member calls in a round, and about how many members call an absent peer. One exchange
// is enough, since gossip spreads its result. More would keep a peer absent that has only been too busy to answer probes.
const retryFanout = 5

// retry keeps contacting absent peers, with backoff.
func (g *Gossip) retry(ctx context.Context) {
	pause := retryMin
	timer := time.NewTimer(0) // contact the peers at once after a restart
	defer timer.Stop()

	// Jitter keeps the members of a healed partition from calling each other in step.
	for first := true; ; first = false {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}

		absent, alive := g.absent()
		due := absent // at first all: few of them may be up
		if !first {
			due = share(absent, alive)
		}

		switch n, err := g.Join(ctx, due); {
		case len(absent) == 0:
			pause = retryIdle
		case n > 0 || pause == retryIdle:
			pause = retryMin
		default:
			g.cfg.Log.Debug("absent members do not answer", "count", len(absent), "err", err)
			pause = min(2*pause, retryMax)
		}
		timer.Reset(pause/2 + rand.N(pause))
	}
}

// absent returns the peers that are not alive, and how many members are, with this host.
func (g *Gossip) absent() (absent []Peer, alive int) {
	peers := g.cfg.Layer.Peers()
	g.mu.Lock()
	defer g.mu.Unlock()

	for _, p := range peers {
		if _, ok := g.alive[p.ID]; !ok && p.ID != g.cfg.ID {
			absent = append(absent, p)
		}
	}
	return absent, len(g.alive) + 1
}

// share draws the absent peers that one of the live members is to call.
func share(absent []Peer, alive int) []Peer {
	drawn := slices.DeleteFunc(slices.Clone(absent), func(Peer) bool { return rand.N(alive) >= retryFanout })
	rand.Shuffle(len(drawn), func(i, j int) { drawn[i], drawn[j] = drawn[j], drawn[i] })
	return drawn[:min(len(drawn), retryFanout)]
}
