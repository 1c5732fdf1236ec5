package replica

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/node"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/raft"
)

// The voter of a two-host cluster waits up to learnerWait for the learner. After a failure it skips the wait for
// learnerPause.
const (
	learnerWait  = 500 * time.Millisecond
	learnerPause = 2 * time.Second
)

// awaitLearner waits until the live learner of a two-host cluster has applied rev. A commit then survives the loss of
// the only voter, and a takeover loses only what was committed while the two were disconnected. The learner's own
// transactions already wait for its local store.
func (rep *LocalStore) awaitLearner(ctx context.Context, rev store.Revision) {
	b, s := rep.Backend(), rep.peers.Session()
	if s == nil || !leads(b) || rep.skipLearner.Lasts() {
		return
	}
	other := soleLearner(peersOf(b), string(rep.local.Self().ID))
	if other == "" || !s.Alive(other) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rep.ScaleTimeout(learnerWait))
	defer cancel()
	if _, err := callApplied.Do(ctx, s, node.ID(other), appliedBody{Index: uint64(rev)}); err != nil {
		rep.skipLearner.Begin(learnerPause)
		rep.log.Debug("the learner has not applied a commit yet", "node", other, "err", err)
	}
}

// soleLearner returns the other peer of a two-host cluster if it is a learner, and otherwise "".
func soleLearner(peers []raft.Peer, self string) string {
	i := slices.IndexFunc(peers, func(p raft.Peer) bool { return p.ID != self && !p.Voter })
	if len(peers) != 2 || i < 0 {
		return ""
	}
	return peers[i].ID
}
