package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/encryption"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// encryptPublicClusters begins the switch to encryption if a host has a public data path, and keeps any other unencrypted cluster to
// private addresses. The switch cuts nothing off: the hosts send in plain text until each reaches all others through WireGuard.
func encryptPublicClusters(ctx context.Context, c Cluster) error {
	var public []node.Node
	_, err := store.Update(ctx, c.Store, func() (store.Txn, error) {
		public = nil
		var settings encryption.Settings
		unchanged, err := store.GetJSON(ctx, c.Store, keyspace.Encryption, store.ReadFromLeader, &settings)
		if err != nil || settings.Phase == encryption.On || settings.Plain != encryption.PlainUntilSwitch {
			return store.Txn{}, err
		}
		nodes, err := readNodes(ctx, c.Store)
		if err != nil || len(nodes) == 0 || node.ManagerEncrypts(nodes) {
			return store.Txn{}, err
		}

		for _, n := range nodes {
			if n.HasPublicDataPath() {
				public = append(public, n)
			}
		}
		switch {
		case c.AllowPlainText:
			public = nil
			settings.Phase, settings.Plain = encryption.Off, encryption.PlainAnywhere
		case len(public) == 0:
			settings.Plain = encryption.PlainPrivate
		case settings.Phase == encryption.Preparing:
			public = nil
			return store.Txn{}, nil
		default:
			settings.Phase = encryption.Preparing
		}
		return store.JSONTxn([]store.Cond{unchanged}, map[string]any{keyspace.Encryption: settings})
	})
	if err != nil || len(public) == 0 {
		return err
	}
	return announceEncryption(ctx, c, public)
}

func announceEncryption(ctx context.Context, c Cluster, public []node.Node) error {
	slices.SortFunc(public, func(a, b node.Node) int { return strings.Compare(a.Name, b.Name) })
	var names []string
	for _, n := range public {
		names = append(names, n.Name)
	}
	c.Notify(fmt.Sprintf("The cluster switches to encryption, for good, because these hosts have public addresses: %s. "+
		"Open %d/udp between all hosts. Until then, containers' traffic goes on in plain text. "+
		"To stay unencrypted, upgrade with --encrypt=false.",
		strings.Join(names, ", "), public[0].TunnelAddr().Port()))

	settings, err := object.ReadSettings(ctx, c.Store, store.ReadFromLeader)
	if err == nil && settings.FastPath {
		c.Notify("The fast path ends with the switch to encryption.")
	}
	return err
}

// readNodes returns the readable records of nodes.
func readNodes(ctx context.Context, s store.Store) (map[node.ID]node.Node, error) {
	pairs, _, err := s.Range(ctx, keyspace.NodePrefix, store.ReadFromLeader)
	nodes := map[node.ID]node.Node{}
	for _, pair := range pairs {
		var n node.Node
		if json.Unmarshal(pair.Value, &n) == nil {
			nodes[n.ID] = n
		}
	}
	return nodes, err
}
