package membership

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// Init makes a standalone host the first manager of a cluster that other hosts can join. The content of its store, such as
// networks, is kept.
func (m *Membership) Init(ctx context.Context, opts core.InitOptions) error {
	if err := m.env.Ops.Begin("init"); err != nil {
		return err
	}
	defer m.env.Ops.Unlock()

	if err := m.env.RequireRaft("init"); err != nil {
		return err
	}
	if err := m.env.RequireStandalone("init"); err != nil {
		return err
	}

	self := opts.ApplyTo(m.env.Local.Self())
	self.Role = node.Manager
	if err := self.Check(); err != nil {
		return fmt.Errorf("init cluster: %w", err)
	}

	previousState := m.env.Local.State()
	if err := m.bootstrap(ctx, self, opts); err != nil {
		m.env.Peers.StopSession()
		m.env.Local.SetState(previousState)
		return fmt.Errorf("init cluster: %w", err)
	}

	m.cfg.Addresses.RecordInterfaces() // saves which interfaces have this host's addresses
	return nil
}

// bootstrap creates the CA, the gossip key, a join token and the first node record, and opens the control port. The calls
// of Config.Step let tests inject failures.
func (m *Membership) bootstrap(ctx context.Context, self node.Node, opts core.InitOptions) error {
	now := m.env.Config.Now()
	ca, err := identity.NewAuthority(m.env.Local.State().Cluster, now)
	if err != nil {
		return err
	}
	creds, err := ca.Issue(m.env.Local.Key(), now)
	if err != nil {
		return err
	}
	if err := creds.Save(m.env.Local.Dir().Identity()); err != nil {
		return err
	}
	if err := m.env.Config.Step("init-credentials"); err != nil {
		return err
	}

	gossipKey := trust.NewGossipKey()
	state := m.env.Local.State()
	state.Self = self
	encryptionSettings := encryption.Initial(self, opts.Encrypt)
	encryptionSettings.Start(&state) // may create this host's WireGuard key, and mark state.Self as encrypted
	self = state.Self
	state.Nodes = []node.Node{self}
	state.Keys = [][]byte{gossipKey}
	state.Clustered = true
	m.env.Local.SetTentative(m.env.Local.Key(), state)

	// Listen before writing to the store, because the address may be wrong.
	if err := m.cfg.Port.ListenWith(creds); err != nil {
		return err
	}
	if err := m.env.Config.Step("init-listening"); err != nil {
		return err
	}

	if opts.Prepare != nil {
		if err := opts.Prepare(ctx); err != nil {
			return err
		}
	}

	token, err := identity.NewToken(ca.Cert, now.Add(identity.TokenLifetime))
	if err != nil {
		return err
	}
	err = store.PutJSON(ctx, m.env.Store, nil, map[string]any{
		keyspace.CA:                       ca,
		keyspace.Encryption:               encryptionSettings,
		keyspace.GossipKeys:               [][]byte{gossipKey},
		keyspace.TokenPrefix + token.ID(): trust.StoredToken{Secret: token.Secret, Expires: token.Expires},
		node.Key(self.ID):                 self,
		node.NameKey(self.Name):           self.ID,
	})
	if err != nil {
		return err
	}
	if err := m.env.Config.Step("init-founded"); err != nil {
		return err
	}
	return m.env.Local.Save()
}
