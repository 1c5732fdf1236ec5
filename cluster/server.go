package cluster

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica/feed"
)

// portServices routes the traffic that arrives on the control port, where other hosts connect to this one, to the
// components. It is called each time the port opens.
func (c *Cluster) portServices() peers.Services {
	return peers.Services{
		Calls:     c.callHandlers(),
		Raft:      c.LocalStore.AcceptRaft,
		Digests:   c.Endpoints,    // gossip compares hashes of the members' lists of container names and addresses
		Inquired:  c.Clones.Reply, // a machine asks whether it is a clone: a copy of a member's disk, with its key
		Authorize: c.roster.Authorize,
		Untrusted: func(id string) {
			// A TLS handshake with this member has failed for lack of trust. This host's certificate may be outdated.
			c.ops.Go(func(ctx context.Context) { c.Trust.Renew(ctx, NodeID(id)) })
		},
	}
}

// callHandlers returns the calls that the cluster serves on each kind of connection. Start adds the daemon's calls.
func (c *Cluster) callHandlers() map[transport.Protocol]rpc.Handlers {
	// A feed streams to a worker the part of the store that the worker may read.
	feeds := feed.Server{
		Policy: c.LocalStore.Kinds().Policy(),
		Source: c.LocalStore.FeedSource,
		Admit:  c.LocalStore.Histories.AdmitWorker,
		Sealer: func(key keyring.Key) authz.Sealer { return c.sealer.ForWorker(key) },
	}

	return map[transport.Protocol]rpc.Handlers{
		// From hosts that have only a join token.
		transport.Join: slices.Concat(c.reach.JoinHandlers(), c.admitter.JoinHandlers()),
		// From members in another part of a split cluster.
		transport.Rejoin: c.admitter.RejoinHandlers(),
		// From members that need a new certificate.
		transport.Renew: {trust.CallRenew.Handle(c.Trust.ServeRenew)},
		// From current members.
		transport.RPC: slices.Concat(
			c.LocalStore.Handlers(),
			feeds.Handlers(),
			c.Endpoints.Handlers(),
			c.sealer.Handlers(),
			c.authority.Handlers(),
			c.reach.Handlers(),
			c.Encryption.Handlers(),
			c.clocks.Handlers(),
			c.roster.Handlers(),
			c.Roles.Handlers(),
		),
	}
}
