package cluster

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// Membership lets hosts enter and leave: Init, Join, Leave and Remove.
type Membership struct {
	*layers
	ring       *keyring.Ring
	authority  *trust.Manager
	view       *View
	partitions *Partitions
	server     *server
	lifecycle  *lifecycle
	addresses  *addressWatcher
}

// errClustered is the error for Init, Join or Restore on a host that is already a member.
func errClustered(verb string, st statedir.State) error {
	if st.Standing != machine.Host {
		return fmt.Errorf("%s cluster: %w", verb, errdefs.ErrFailedPrecondition.WithMessage(st.Standing.Explain(st.Self.Name)))
	}
	if st.Leaving {
		return fmt.Errorf("%s cluster: this host is still leaving cluster %s, since its daemon ended in the middle of that: "+
			"try again in a moment, or run `minictl cluster leave --force`: %w",
			verb, st.Cluster, errdefs.ErrUnavailable)
	}
	return fmt.Errorf("%s cluster: this host is a node of cluster %s already: run `minictl cluster leave` first: %w",
		verb, st.Cluster, errdefs.ErrFailedPrecondition)
}

// Init opens this host's cluster of one to other hosts. The store's content, such as networks, is kept.
func (ms *Membership) Init(ctx context.Context, o InitOptions) error {
	if err := ms.ops.begin("init"); err != nil {
		return err
	}
	defer ms.ops.unlock()

	if err := ms.cfg.errExternal("init"); err != nil {
		return err
	}
	if ms.local.Clustered() {
		return errClustered("init", ms.local.State())
	}

	self := o.node(ms.local.Self())
	self.Role = Manager
	if err := self.Check(); err != nil {
		return fmt.Errorf("init cluster: %w", err)
	}

	before := ms.local.State()
	if err := ms.bootstrap(ctx, self, o); err != nil {
		ms.peers.StopSession()
		ms.local.SetState(before)
		return fmt.Errorf("init cluster: %w", err)
	}

	ms.addresses.recordInterfaces()
	return nil
}

// bootstrap creates the CA, the gossip key and the first node record, and starts listening.
func (ms *Membership) bootstrap(ctx context.Context, self Node, o InitOptions) error {
	now := ms.cfg.Now()
	ca, err := identity.NewAuthority(ms.local.State().Cluster, now)
	if err != nil {
		return err
	}

	cred, err := ca.Issue(ms.local.Key(), now)
	if err != nil {
		return err
	}

	if err := cred.Save(ms.local.Dir().Identity()); err != nil {
		return err
	}
	if err := ms.cfg.Step("init-credentials"); err != nil {
		return err
	}

	key := trust.NewGossipKey()
	st := ms.local.State()
	if st.Self = self; o.Encrypt {
		encryption.FromStart(&st)
		self = st.Self
	}
	st.Nodes, st.Keys, st.Clustered = []Node{self}, [][]byte{key}, true
	ms.local.SetState(st)

	if err := ms.server.startSession(cred); err != nil { // before the Store is written: the address may be wrong
		return err
	}
	if err := ms.cfg.Step("init-listening"); err != nil {
		return err
	}

	if o.Prepare != nil {
		if err := o.Prepare(ctx); err != nil {
			return err
		}
	}

	tok, err := identity.NewToken(ca.Cert, now.Add(identity.TokenLifetime))
	if err != nil {
		return err
	}

	err = store.PutJSON(ctx, ms.store, nil, map[string]any{
		keyspace.CA:                     ca,
		keyspace.GossipKeys:             [][]byte{key},
		keyspace.TokenPrefix + tok.ID(): trust.StoredToken{Secret: tok.Secret, Expires: tok.Expires},
		node.Key(self.ID):               self,
		node.NameKey(self.Name):         self.ID,
	})
	if err != nil {
		return err
	}
	if err := ms.cfg.Step("init-founded"); err != nil {
		return err
	}
	return ms.local.Save()
}
