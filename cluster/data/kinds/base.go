package kinds

import (
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store/history"
)

// Base declares the store's keys for the cluster itself and for networks. Each row gives a key or prefix, its access
// rule, whether backups hold it (Saved or Omitted), and its fate after a takeover (`cluster recover`) has split the
// cluster. The keys written in the part that is given up are lost (Dropped), copied into the surviving store (Merged),
// or set aside for special code to merge (Stashed).
func Base() Table {
	// A rule says what managers may write, what workers may write, and what workers may read.
	rule := func(manager, worker authz.WriteFunc, read authz.Visibility) authz.Rule {
		return authz.Rule{Manager: manager, Worker: worker, Read: read}
	}
	hidden, public := rule(authz.Always, authz.Never, authz.Hidden), rule(authz.Always, authz.Never, authz.Public)

	// An internal key causes no events, and may be discarded with the store. A network shows in `minictl events`, and
	// blocks the commands that would discard the store.
	internal := func(key string, access authz.Rule, b Backup, t Takeover) Kind {
		return Kind{Key: key, Access: access, Backup: b, Takeover: t, Leave: Discarded, Events: Silent}
	}
	network := func(key string, access authz.Rule, t Takeover) Kind {
		return Kind{Key: key, Noun: "network", Access: access, Backup: Saved, Takeover: t, Leave: Kept, Events: Published}
	}

	// These keys record the IP addresses that replicas have used recently, which are allocated last.
	freed := internal(keyspace.FreedPrefix, rule(authz.Always, authz.WorkerFreed, authz.Public), Omitted, Dropped)

	return Table{
		internal(keyspace.NodePrefix, rule(authz.ManagerNode, authz.WorkerNode, authz.Public), Saved, Stashed),
		internal(keyspace.NamePrefix, rule(authz.ManagerName, authz.Never, authz.Hidden), Saved, Stashed),
		internal(keyspace.SpecPrefix, rule(authz.Always, authz.Never, authz.Own), Saved, Stashed),

		internal(keyspace.Cluster, rule(authz.Fixed, authz.Never, authz.Hidden), Saved, Dropped),
		internal(keyspace.Takeover, rule(authz.Always, authz.WorkerSettles, authz.Public), Saved, Dropped),
		internal(keyspace.Epochs, public, Saved, Dropped),
		internal(history.Prefix, hidden, Omitted, Dropped), // its revisions mean nothing in another log
		internal(keyspace.Encryption, public, Saved, Dropped),
		internal(keyspace.Format, public, Saved, Dropped),
		internal(keyspace.FormatVeto, rule(authz.Always, authz.Marker, authz.Public), Omitted, Dropped),

		// Tokens last a day, and a backup may be kept for years.
		internal(keyspace.TokenPrefix, hidden, Omitted, Dropped),
		internal(keyspace.WorkerTokenPrefix, hidden, Omitted, Dropped),

		internal(keyspace.CA, hidden, Saved, Dropped),
		internal(keyspace.NextCA, hidden, Saved, Dropped),
		internal(keyspace.Roots, public, Saved, Dropped),
		internal(keyspace.Exposed, hidden, Saved, Dropped),
		internal(keyspace.GossipKeys, public, Saved, Dropped), // every member gossips
		internal(keyspace.NextGossipKey, hidden, Saved, Dropped),
		internal(keyspace.SealingKey, hidden, Saved, Dropped),

		internal(keyspace.Pools, rule(authz.Fixed, authz.Never, authz.Public), Saved, Dropped),
		network(keyspace.NetworkPrefix, rule(authz.ManagerNetwork, authz.Never, authz.Public), Stashed),
		network(keyspace.PerHostNetworkPrefix, public, Merged),
		internal(keyspace.Networks, public, Saved, Dropped),

		// After a takeover, each host reclaims its own addresses.
		internal(keyspace.AddressPrefix, rule(authz.ManagerAddress, authz.WorkerAddress, authz.Public), Saved, Dropped),
		internal(keyspace.UsePrefix, rule(authz.Always, authz.WorkerUse, authz.Public), Saved, Dropped),
		freed,
	}
}
