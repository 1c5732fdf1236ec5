package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	storeformat "github.com/minictl/minictl/cluster/data/format"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/store"
)

// Migrated returns b with its records in today's form; see core.Config.Migrate. It fails for the records of a later release.
func (b Backup) Migrated(
	ctx context.Context, migrate func(context.Context, []store.Pair, *keyring.Set) ([]store.Pair, error),
) (Backup, error) {
	if value := b.value(keyspace.Format); value != nil && errdefs.IsFailedPrecondition(storeformat.Check(value)) {
		return Backup{}, fmt.Errorf("the backup was made by the newer minictl %.40s: install that version on this host: %w",
			b.By, errdefs.ErrFailedPrecondition)
	}
	if migrate == nil {
		return b, nil
	}

	var pairs []store.Pair
	for _, p := range b.Pairs {
		pairs = append(pairs, store.Pair{Key: p.Key, Value: p.Value})
	}
	sealer := keyring.NewSet(b.Sealing)
	migrated, err := migrate(ctx, pairs, sealer)
	if err != nil {
		return Backup{}, err
	}

	b.Pairs, b.Sealing = nil, sealer.Keys()
	for _, p := range migrated {
		b.Pairs = append(b.Pairs, pair{p.Key, p.Value})
	}
	return b, nil
}

// Nodes returns all members, with self in place of its backed-up record.
func (b Backup) Nodes(self node.Node) []node.Node {
	out := []node.Node{self}
	for _, p := range b.Pairs {
		if n, err := node.Decode(p.Value); strings.HasPrefix(p.Key, keyspace.NodePrefix) && err == nil && n.ID != self.ID {
			out = append(out, n)
		}
	}
	return out
}

// WithEncryption returns the backup and its manager's new record after the operator's choice of encryption, which may be nil.
func (b Backup) WithEncryption(self node.Node, encrypt *bool) (Backup, node.Node, error) {
	var saved encryption.Settings
	if value := b.value(keyspace.Encryption); value != nil {
		if err := json.Unmarshal(value, &saved); err != nil {
			return b, self, fmt.Errorf("read the settings of encryption: %w", err)
		}
	}
	nodes := map[node.ID]node.Node{}
	for _, n := range b.Nodes(b.Self) {
		nodes[n.ID] = n
	}

	settings, err := saved.Restored(self, nodes, encrypt)
	if err != nil || settings == saved {
		return b, self, err
	}

	value, err := json.Marshal(settings)
	b.Pairs = slices.DeleteFunc(slices.Clone(b.Pairs), func(p pair) bool { return p.Key == keyspace.Encryption })
	b.Pairs = append(b.Pairs, pair{keyspace.Encryption, value})
	self.Tunnel.Encrypted = settings.Phase == encryption.On
	return b, self, err
}

// SaveIdentity writes the backed-up host's key and a new certificate to dir.
func (b Backup) SaveIdentity(dir string, now time.Time) (*identity.Node, *identity.Credentials, error) {
	ca, err := b.authority()
	if err != nil {
		return nil, nil, err
	}
	key, err := identity.ParseKey(b.Key)
	if err != nil {
		return nil, nil, err
	}
	cred, err := ca.Issue(key, now)
	if err != nil {
		return nil, nil, err
	}
	return key, cred, errors.Join(key.Save(dir), cred.Save(dir))
}

// Fill copies b into the empty store s of a host with state st. A restore counts as a takeover, in which one host
// continues the cluster alone in a new epoch (generation of the store). The record of that takeover is written last, so
// the nodes it lists as missing already exist.
func (b Backup) Fill(ctx context.Context, s store.Store, st statedir.State, now time.Time) error {
	var t takeover.Record
	if v := b.value(keyspace.Takeover); v != nil {
		if err := json.Unmarshal(v, &t); err != nil {
			return fmt.Errorf("decode %s: %w", keyspace.Takeover, err)
		}
	}

	var ops []store.Op
	size := 0
	flush := func() error {
		if len(ops) == 0 {
			return nil
		}
		_, err := s.Txn(ctx, store.Txn{Then: ops})
		ops, size = nil, 0
		return err
	}

	for _, p := range b.Pairs {
		// st has a new gossip key, because hosts that were removed since the backup know the old keys.
		if p.Key == keyspace.GossipKeys || p.Key == keyspace.NextGossipKey {
			continue
		}
		// Keep each batch well below the store's limit on the bytes of a transaction.
		if n := len(p.Key) + len(p.Value); len(ops) == store.BatchOps || size+n > store.MaxTxn/2 {
			if err := flush(); err != nil {
				return err
			}
		}
		ops, size = append(ops, store.Op{Key: p.Key, Value: p.Value}), size+len(p.Key)+len(p.Value)
		if strings.HasPrefix(p.Key, keyspace.NetworkPrefix) {
			t.MarkSeen(p.Key) // so that a returning host's copy of the network is not merged in as new
		}
	}

	if err := flush(); err != nil {
		return err
	}

	// Every other member is missing until it rejoins. An operator must accept it first, because it may have been
	// removed from the cluster after the backup was made.
	t.Epoch, t.Node, t.At, t.Missing, t.Unaccepted = st.Epoch, st.Self.ID, now.UTC().Truncate(time.Second), nil, nil
	for _, n := range st.Nodes {
		t.MarkSeen(node.Key(n.ID))
		if n.ID != t.Node {
			t.Missing, t.Unaccepted = append(t.Missing, n.ID), append(t.Unaccepted, n.ID)
		}
	}
	return store.PutJSON(ctx, s, nil, map[string]any{
		node.Key(st.Self.ID): st.Self,
		keyspace.Takeover:    t,
		keyspace.Epochs:      st.Past,
		keyspace.GossipKeys:  st.Keys,
	})
}
