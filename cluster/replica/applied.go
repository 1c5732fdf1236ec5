package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store/raft"
)

// lagWait bounds how long Lags waits for answers.
const lagWait = 300 * time.Millisecond

// Lags returns how many entries each live member is behind the most advanced one. Members that do not answer are
// omitted.
func (rep *LocalStore) Lags(ctx context.Context) map[node.ID]uint64 {
	most := rep.Backend().AppliedIndex()
	have := map[node.ID]uint64{rep.local.Self().ID: most}
	for id, r := range rep.askLive(ctx, rep.ScaleTimeout(lagWait)) {
		have[id] = r.Index
		if rep.local.IsManager(id) { // a worker is not trusted to say how far the store has got
			most = max(most, r.Index)
		}
	}
	out := map[node.ID]uint64{}
	for id, index := range have {
		out[id] = most - min(index, most)
	}
	return out
}

// askLive returns the applied index and the leader of the live members that answer in time.
func (rep *LocalStore) askLive(ctx context.Context, wait time.Duration) map[node.ID]appliedBody {
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	answers, _ := callApplied.DoAll(ctx, rep.peers, rep.peers.Live(), appliedBody{})
	return answers
}

// serveApplied waits for the requested index, and returns this host's position and leader. The position identifies the
// last applied transaction. The leader also uses this call to detect and announce a fork: members have applied
// transactions that the leader lacks, because its state was rolled back.
func (rep *LocalStore) serveApplied(ctx context.Context, r appliedBody) (appliedBody, error) {
	c := rep.Histories.comparison()
	if r.Fork != nil && rep.local.IsManager(rpc.Peer(ctx)) {
		c.hear(r.Fork) // remembers the announced fork
	}

	b := c.backend
	if r.Index > 0 {
		if err := b.WaitApplied(ctx, r.Index); err != nil {
			return appliedBody{}, err
		}
	}

	reply := report(b)
	// Apart tells the caller that this host has applied other transactions than those that led to its position r.At.
	reply.Apart = reply.Index > 0 && historyOf(b).Contradicts(r.At)
	if leader, led := leaderOf(b); led && leaderState(b) == raft.LeaderReachable {
		reply.Leader = leader
	}
	return reply, nil
}

// Synced waits until every live member has applied what the leader had applied at the time of the call.
func (rep *LocalStore) Synced(ctx context.Context) error {
	b, s := rep.Backend(), rep.peers.Session()
	if s == nil {
		return nil
	}

	index := b.AppliedIndex()
	if !leads(b) {
		leader, ok := leaderOf(b)
		if !ok {
			return fmt.Errorf("wait for all members: no leader answers: %w", errdefs.ErrUnavailable)
		}
		reply, err := callApplied.Do(ctx, s, node.ID(leader), appliedBody{})
		if err != nil {
			return fmt.Errorf("wait for all members: %w", err)
		}
		index = reply.Index
	}

	_, err := callApplied.DoAll(ctx, s, rep.peers.Live(), appliedBody{Index: index})
	if err := errors.Join(err, b.WaitApplied(ctx, index)); err != nil {
		return fmt.Errorf("wait for all members: %w", err)
	}
	return nil
}
