// Package recovery continues a cluster that has lost its quorum, reunites a cluster that was split, and makes and restores
// backups.
//
// In a takeover (Recover), one manager makes itself raft's only voter. That starts a new epoch, and hosts in different
// epochs reject each other's ordinary traffic. The hosts that share an epoch are a partition. To rejoin, a host abandons its
// partition: it discards its local store and fetches the other partition's, while its containers keep running.
package recovery

import (
	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/lifecycle"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/component/view"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/membership"
)

// Config holds the components that a Recovery uses.
type Config struct {
	Keyring    *keyring.Ring    // the keys that encrypt secrets
	Stash      *takeover.Stash  // the file that keeps an abandoned partition's objects until they are merged
	Ledger     *takeover.Ledger // the store's record of takeovers, and of the hosts that have been missing since
	View       *view.View
	Partitions *partitions.Tracker
	Port       *lifecycle.Port
	Lifecycle  *lifecycle.Lifecycle
	JoinClient *membership.JoinClient
}

// Recovery implements the commands `cluster recover`, `rejoin`, `find`, `backup`, `restore` and `accept`.
type Recovery struct {
	env *core.Env
	cfg Config
}

// New returns a Recovery. The caller starts FollowTakeovers.
func New(env *core.Env, cfg Config) *Recovery { return &Recovery{env: env, cfg: cfg} }

// closePort closes the control port before a change of epoch, and returns the members that were alive.
func (r *Recovery) closePort() []node.Node {
	liveMembers := r.env.Peers.Live()
	r.env.Peers.StopSession()
	// Containers' traffic to the live members goes on during the change. The remaining members count as down.
	r.env.Peers.Liveness.MarkAbsentDown(liveMembers...)
	return liveMembers
}
