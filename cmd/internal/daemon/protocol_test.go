package daemon

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/migrate"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
	"github.com/minictl/minictl/testing/need"
	"github.com/minictl/minictl/testing/wireformat"
)

var update = flag.Bool("update", false, "write testdata/protocol.golden, unless that changes a released protocol")

// storedTypes has the types of each kind's values, as in wireformat.Spec. The content of "text" and "bytes" is no JSON.
var storedTypes = map[string]string{
	"node/":         "cluster/data/node.Node",
	"node-name/":    "string",
	"node-spec/":    "cluster/data/node.Spec",
	"cluster":       "cluster/membership.storedClusterRecord",
	"takeover":      "cluster/feature/takeover.Record",
	"epochs":        "[]string",
	"history/":      "cluster/store/history.timeline",
	"encryption":    "cluster/feature/encryption.Settings",
	"format":        "cluster/data/format.Record",
	"format-veto":   "text",
	"token/":        "cluster/feature/trust.StoredToken",
	"worker-token/": "cluster/feature/trust.StoredToken",
	"ca":            "cluster/data/identity.authorityJSON",
	"ca-next":       "cluster/data/identity.authorityJSON",
	"ca-roots":      "cluster/feature/trust.Roots",
	"ca-exposed":    "[]string",
	"gossip-keys":   "[][]uint8",
	"gossip-fresh":  "string",
	"sealing-key":   "string",

	"address-pools":     "host/network/networks.Pools",
	"network/":          "host/network/catalog.Network",
	"per-host-network/": "host/network/catalog.Network",
	"networks":          "text",
	"address/":          "host/network/leases.lease",
	"use/":              "text",
	"address-freed/":    "text",

	"config/":           "services/object.Config",
	"config-data/":      "bytes",
	"secret/":           "services/object.Secret",
	"replacement/":      "services/object.Replacement",
	"service/":          "services/object.storedService api.RunOptions",
	"service-address/":  "services/object.KeptAddress",
	"network-grant/":    "services/object.Grant",
	"service-hostname/": "services/object.KeptHostname",
	"service-names":     "text",
	"service-leader":    "text",
	"service-election":  "services/leadership.electionRecord",
	"outside-block":     "{}",
	"task/":             "services/object.storedTask",
	"task-binding/":     "services/object.Binding",
	"task-hold/":        "transfer/move.hold",
	"task-ports/":       "[]services/object.ClosedPort",
	"task-settings":     "services/object.Settings",
	"task-status/":      "services/object.Status",
	"task-storage/":     "services/object.storedStorage",

	"stack/":                "services/object.Stack",
	"stack-change/":         "api.StackChange",
	"stack-claim/":          "api.StackClaim",
	"stack-course/":         "services/stack/planning.RolloutPlan",
	"stack-operation/":      "services/object.Stack",
	"stack-operation-plan/": "services/stack/planning.RolloutPlan",
	"stack-last-operation":  "string",
	"stack-last-placed":     "string",
	"stack-env/":            "services/stack/variables.Record",
	"stack-policy/":         "services/object.Policy",
	"stack-release/":        "services/object.Release api.ProjectSource",

	"acme/":        "api.ACMEOptions",
	"certificate/": "edge/certs.record",
	"edge/":        "services/object.Edge",
	"edge-issuer/": "edge/certs.account edge/certs.clusterCA",
	"dns/":         "services/object.DNSDomain edge/records.ledger",
	"dns-status/":  "api.DNSReport edge/records.hostMemory edge/records.withdrawal",

	"alert/":         "monitor/alert.storedAlert",
	"backup/":        "transfer/backup.setting transfer/backup/restic.Repository",
	"copy-default/":  "services/object.Schedule",
	"copy-gap/":      "services/object.CopyGap",
	"copy-schedule/": "services/object.Schedule",
}

// messageTypes has the JSON that daemons exchange other than as the request or the response of a call.
var messageTypes = map[string]string{
	"transport hello":  "cluster/network/transport.hello",
	"transport answer": "cluster/network/transport.answer",
	"gossip meta":      "cluster/network/gossip.Meta",
	"gossip state":     "cluster/feature/endpointsync.versions",
	"endpoint record":  "cluster/data/records.Record",
	"error of a call":  "cluster/network/rpc.Error",

	"raft command":    "cluster/store/raft.command",
	"raft snapshot":   "cluster/store/raft.snapshotHead cluster/store/raft.snapshotPair cluster/store/raft.snapshotID cluster/store/raft.snapshotEnd",
	"journal":         "cluster/store/journal.head cluster/store/journal.entry cluster/store/journal.image",
	"cluster backup":  "cluster/feature/backup.Backup",
	"off-site backup": "transfer/backup/site.Manifest",

	"line of a feed":         "cluster/replica/feed.update",
	"line of a log":          "api.LogLine",
	"line of doctor's watch": "monitor/doctor/survey.watchEvent",
	"line of a backup":       "transfer/backup.event",
	"line of a copy":         "transfer/snapshot.message",
	"line of a move":         "transfer/move.message",
}

// unshared has the folders and types whose JSON needs no entry.
var unshared = []string{
	// For clients, proxies and other services.
	"api", "daemon", "edge/dnsprovider", "edge/wire", "monitor/webui", "services/verdict.history",
	// A host's own files.
	"cluster/data/keyring.content", "cluster/data/statedir.State", "cluster/feature/clones.file", "cluster/feature/takeover.Leftover",
	"cluster/replica/feed.file", "edge/supervisor.tableSource", "host/network/departures.peer", "monitor/alert.journalFile",
	"monitor/stats.handover", "services/rejoin.entry", "upgrade",
	// Other views of listed types.
	"cluster/data/identity.Authority", "host/members.storedNode",
	// Old forms.
	"migrate",
}

// TestProtocol fails if what daemons send or store changes, and the protocol's number does not.
func TestProtocol(t *testing.T) {
	need.Program(t, "go")
	entries := map[string]string{
		"migrations of the store": fmt.Sprint(migrate.Format().Migrations),
		"migrations of a host":    fmt.Sprint(migrate.HostMigrations()),
	}
	for title, types := range messageTypes {
		entries["message "+title] = types
	}
	unused := maps.Clone(storedTypes)
	for _, kind := range append(kinds.Base(), storedKinds(nil, nil)...) {
		if storedTypes[kind.Key] == "" {
			t.Errorf("the kind %q is new: add the type of its values to storedTypes", kind.Key)
		}
		entries["key "+kind.Key] = storedTypes[kind.Key]
		delete(unused, kind.Key)
	}
	if len(unused) > 0 {
		t.Errorf("the kinds %q are gone: remove them from storedTypes", slices.Sorted(maps.Keys(unused)))
	}

	// These folders have no part in the cluster's calls, and reading them takes time.
	skipped := []string{"runtime", "netdriver", "dnsd", "pkg", "cli", "api/server", "api/compat"}
	description, err := wireformat.Describe(wireformat.Spec{Entries: entries, Unshared: unshared, Skipped: skipped})
	if err != nil {
		t.Errorf("describe the source by the lists in protocol_test.go:\n%v", err)
	}
	if t.Failed() {
		return
	}

	const file = "testdata/protocol.golden"
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	source := wireformat.Source{Protocol: protocol.Number, Release: version.Number, Description: description}
	if !*update {
		if err := wireformat.Compare(string(golden), source); err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		return
	}

	updated, err := wireformat.Update(string(golden), source)
	if err == nil {
		err = os.WriteFile(file, []byte(updated), 0o644)
	}
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
}
