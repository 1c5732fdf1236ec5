// Package membership lets hosts enter and leave a cluster.
//
// A new host is standalone: it has a store of its own, and does not listen on the network. Membership has the commands that
// change this. A join has two sides: JoinClient runs on the joining host, and Admitter on the manager that it contacts. With
// an external store such as etcd, managers need no admission, and register themselves through ExternalJoiner.
package membership

import (
	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/component/lifecycle"
	"github.com/minictl/minictl/cluster/component/partitions"
	"github.com/minictl/minictl/cluster/component/roster"
	"github.com/minictl/minictl/cluster/component/view"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/feature/trust"
)

// Config holds the components that this package uses.
type Config struct {
	Keyring    *keyring.Ring  // the keys that encrypt secrets
	Authority  *trust.Manager // the CA, the join tokens and the gossip keys in the store
	View       *view.View
	Partitions *partitions.Tracker
	Roster     *roster.Roster
	Announcer  *roster.Announcer
	Port       *lifecycle.Port
	Lifecycle  *lifecycle.Lifecycle
	Addresses  *lifecycle.AddressWatcher
	JoinClient *JoinClient
}

// Membership implements the commands Init, Join, Advertise, Leave and Remove. Only one command runs at a time.
type Membership struct {
	env *core.Env
	cfg Config
}

// New returns a Membership.
func New(env *core.Env, cfg Config) *Membership { return &Membership{env: env, cfg: cfg} }
