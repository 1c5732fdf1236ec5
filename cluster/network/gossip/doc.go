// Package gossip reports which members hashicorp/memberlist lists as alive, and is its only importer. That is one piece of
// evidence for package liveness.
//
// Members probe each other with encrypted UDP packets. A host that answers neither directly, nor through others, nor
// over TCP is marked dead within five seconds of that probe. Members are named by node ID. Their metadata carries their
// name, cluster and epoch (see fence.Fence), and packets from another cluster, epoch or protocol are ignored.
//
// In a cluster of more than ten, a slow member gets more time for the TCP probe, as long as its kernel acknowledges the
// data. Connecting to a member gets more time too; see grace.go.
//
// memberlist eventually forgets dead members, so this package keeps retrying every known peer that is absent. A
// partition therefore heals however long it lasted.
//
// Anyone with the gossip key can forge messages about any node, so only nodes that the Layer expects are listed.
//
// Periodically and at each join, two members exchange a small state of the Layer over TCP. The cluster uses it for
// record digests, which repair lost updates.
package gossip
