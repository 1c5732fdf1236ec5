package takeover

import (
	"fmt"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
)

// In a takeover (`cluster recover`), an operator makes this host raft's only voter after the quorum is lost.

// minLeaderSilence is how long the leader must have been silent before a takeover. A restart or a brief outage must not
// split the cluster.
const minLeaderSilence = 5 * time.Second

// longestElection is how long a majority that is up gets to elect a leader, on slow disks too.
const longestElection = time.Minute

// Recovery describes the consequences of a takeover by this host.
type Recovery struct {
	Missing []node.Member // voters that are down
	Others  []node.Member // members without a vote that are down; they keep their containers' addresses
	Lag     uint64        // entries received but not applied, which may have been committed
}

// Observed is what a host without a leader knows about the cluster.
type Observed struct {
	Members     []node.Member
	Voter       bool      // whether this host votes
	LastContact time.Time // with a leader; zero: none since Opened
	Opened      time.Time // when the replica was opened
	Unapplied   uint64    // entries received but not applied
}

// Assess returns the consequences of a takeover at time now, or an error if a leader may still emerge without one.
func Assess(o Observed, now time.Time) (Recovery, error) {
	r := Recovery{Lag: o.Unapplied}
	voters, up := 0, 0
	for _, m := range o.Members {
		if m.Voter {
			voters++
		}
		switch {
		case m.Voter && m.Alive():
			up++
		case m.Voter:
			r.Missing = append(r.Missing, m)
		case !m.Alive():
			r.Others = append(r.Others, m)
		}
	}

	silent := min(now.Sub(o.LastContact), now.Sub(o.Opened))
	heard := fmt.Sprintf("a leader was heard %s ago", silent.Round(time.Second))
	if o.LastContact.Before(o.Opened) {
		heard = fmt.Sprintf("this host has listened for %s only", silent.Round(time.Second))
	}

	// Adding a second before truncating rounds the remaining wait up.
	again := fmt.Sprintf("try again in %s", (minLeaderSilence - silent + time.Second).Truncate(time.Second))
	switch {
	case voters == 1 && up == 1 && !o.Voter && silent < minLeaderSilence:
		return Recovery{}, fmt.Errorf("%s: the only voting manager may be restarting; %s", heard, again)
	case up > voters/2 && silent < longestElection:
		return Recovery{}, fmt.Errorf("%d of the %d voting managers are up and will agree on a leader in a few seconds", up, voters)
	case silent < minLeaderSilence:
		return Recovery{}, fmt.Errorf("%s: the others may be about to answer; %s", heard, again)
	}
	return r, nil
}
