package peers

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/runtime/wait"
)

// Meet exchanges gossip with a member at an address. Gossip ignores a new address until it has given the old one up, and nobody
// would try it again. So Meet repeats the exchange until then, or until ctx is about to end.
func (s *Session) Meet(ctx context.Context, id node.ID, at netip.AddrPort) error {
	const pause = 500 * time.Millisecond
	was, _ := s.peers.recorded(id)

	for {
		if err := s.exchange(ctx, gossip.Peer{ID: string(id), Addr: at}); err != nil {
			return err
		}

		up, listed := s.Gossip.Address(string(id))
		taken := listed && (up == at || up != was) || s.peers.dialsOut(id)
		if end, ends := ctx.Deadline(); taken || ends && time.Until(end) < 2*pause || !wait.Sleep(ctx, pause) {
			return nil
		}
	}
}

// exchange repeats an exchange that has failed. A host closes all its connections to a member, also the newest, when its link to the
// old address ends and when it takes the member for dead. Either can happen during an exchange.
func (s *Session) exchange(ctx context.Context, with gossip.Peer) error {
	const attempts = 3

	var last error
	for range attempts {
		_, err := s.Gossip.Join(ctx, []gossip.Peer{with})
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return cmp.Or(last, err) // an earlier error has the cause
		}
		last = err
	}
	return last
}
