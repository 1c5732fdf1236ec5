package cluster

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/trust"
)

// errClustered is the error for Init, Join or Restore on a host that is already a member.
func (c *Cluster) errClustered(verb string) error {
	if c.snapshotState().Leaving {
		return fmt.Errorf("%s cluster: this host is still leaving cluster %s, since its daemon ended in the middle of that: "+
			"try again in a moment, or run `minictl cluster leave --force`: %w",
			verb, c.ID(), errdefs.ErrUnavailable)
	}
	return fmt.Errorf("%s cluster: this host is a node of cluster %s already: run `minictl cluster leave` first: %w",
		verb, c.ID(), errdefs.ErrFailedPrecondition)
}

// Init opens this host's cluster of one to other hosts. The store's content, such as networks, is kept.
func (c *Cluster) Init(ctx context.Context, o InitOptions) error {
	if err := c.begin("init"); err != nil {
		return err
	}
	defer c.op.Unlock()

	if err := c.errExternal("init"); err != nil {
		return err
	}
	if c.Clustered() {
		return c.errClustered("init")
	}

	self := o.node(c.Self())
	if err := self.Check(); err != nil {
		return fmt.Errorf("init cluster: %w", err)
	}

	before := c.snapshotState()
	if err := c.bootstrap(ctx, self, o.Prepare); err != nil {
		c.stopSession()
		c.restoreState(before)
		return fmt.Errorf("init cluster: %w", err)
	}

	c.recordInterfaces()
	return nil
}

// bootstrap creates the CA, the gossip key and the first node record, and starts listening.
func (c *Cluster) bootstrap(ctx context.Context, self Node, prepare func(context.Context) error) error {
	now := c.now()
	ca, err := identity.NewAuthority(c.ID(), now)
	if err != nil {
		return err
	}

	cred, err := ca.Issue(c.node, now)
	if err != nil {
		return err
	}

	if err := cred.Save(c.dir.Identity()); err != nil {
		return err
	}
	if err := c.cfg.Step("init-credentials"); err != nil {
		return err
	}

	key := trust.NewGossipKey()
	c.mu.Lock()
	c.st.Self, c.st.Keys, c.st.Clustered = self, [][]byte{key}, true
	c.st.Nodes, c.nodes = []Node{self}, map[NodeID]Node{self.ID: self}
	c.mu.Unlock()

	if err := c.startSession(cred); err != nil { // before the Store is written: the address may be wrong
		return err
	}
	if err := c.cfg.Step("init-listening"); err != nil {
		return err
	}

	if prepare != nil {
		if err := prepare(ctx); err != nil {
			return err
		}
	}

	tok, err := identity.NewToken(ca.Cert, now.Add(identity.TokenLifetime))
	if err != nil {
		return err
	}

	err = store.PutJSON(ctx, c.store, nil, map[string]any{
		keyspace.CA:                     ca,
		keyspace.GossipKeys:             [][]byte{key},
		keyspace.TokenPrefix + tok.ID(): trust.StoredToken{Secret: tok.Secret, Expires: tok.Expires},
		node.Key(self.ID):               self,
		node.NameKey(self.Name):         self.ID,
	})
	if err != nil {
		return err
	}
	if err := c.cfg.Step("init-founded"); err != nil {
		return err
	}
	return c.saveState()
}
