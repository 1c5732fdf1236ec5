package control

import (
	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/services/access"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Kinds declares what services keep in the cluster's store. c merges objects after a takeover. It may be nil for a cluster.Config,
// because only a PartitionMerger merges.
func Kinds(c *Control) kinds.Table {
	rule := func(worker authz.WriteFunc, read authz.Visibility) authz.Rule {
		return authz.Rule{Manager: authz.Always, Worker: worker, Read: read}
	}
	hidden, filtered := rule(authz.Never, authz.Hidden), rule(authz.Never, authz.Filtered)

	// The tasks of a worker decide what it sees of all Filtered kinds here.
	tasks := filtered
	tasks.Filter = access.NewFilter()
	tasks.Reads = access.FilterReads()

	internal := func(key string, access authz.Rule) kinds.Kind {
		return kinds.Kind{
			Key: key, Access: access, Backup: kinds.SameCluster, Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		}
	}

	settings := internal(object.KeySettings, filtered)
	settings.Backup = kinds.Saved

	return kinds.Table{
		{
			Key: object.KeyConfig, Noun: "config", Access: filtered, Backup: kinds.Saved,
			Takeover: kinds.Merged, Merge: c.mergeConfig, Leave: kinds.Kept, Events: kinds.Published,
		},
		{
			Key: object.KeyConfigData, Noun: "config", Access: filtered, Backup: kinds.Saved,
			Takeover: kinds.Merged, Merge: mergedWithConfig, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeySecret, Noun: "secret", Access: filtered, Backup: kinds.Saved,
			Takeover: kinds.Merged, Merge: c.mergeSecret, Leave: kinds.Kept, Events: kinds.Published,
		},
		{
			Key: object.KeyBinding, Noun: "binding", Access: rule(access.WriteBinding, authz.Filtered), Backup: kinds.Saved,
			Takeover: kinds.Merged, Merge: c.mergeBinding, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeyKeptAddress, Noun: "kept IP", Access: rule(authz.Never, authz.Public), Backup: kinds.Saved,
			Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeyGrant, Noun: "network grant", Access: rule(access.DeleteGrant, authz.Public), Backup: kinds.SameCluster,
			Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeyKeptHostname, Noun: "kept host name", Access: hidden, Backup: kinds.Saved,
			Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeyOutsideBlock, Noun: "rehearsal", Access: rule(authz.Never, authz.Public), Backup: kinds.SameCluster,
			Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		},
		{
			Key: object.KeyService, Noun: "service", Access: filtered, Backup: kinds.Saved,
			Takeover: kinds.Merged, Merge: c.mergeService, Leave: kinds.Kept, Events: kinds.Published, Changes: serviceChanges,
		},

		{
			Key: object.KeyReplacement, Noun: "secret or config update", Access: filtered, Backup: kinds.Saved,
			Takeover: kinds.Dropped, Leave: kinds.Discarded, Events: kinds.Silent,
		},

		internal(object.KeyNames, hidden),
		internal(keyspace.ServiceLeader, hidden),
		internal(keyspace.ServiceElection, hidden),

		settings,
		internal(object.KeyTask, tasks),
		internal(object.KeyStatus, rule(access.WriteStatus, authz.Filtered)),
		internal(object.KeyHold, rule(access.WriteHold, authz.Filtered)),

		internal(object.KeyStorage, rule(access.WriteReport[object.Storage](object.KeyStorage), authz.Own)),
		internal(object.KeyPorts, rule(access.WriteReport[[]object.ClosedPort](object.KeyPorts), authz.Own)),
	}
}
