// Package endpointsync replicates endpoint records between members, and suspends the records of hosts that are gone.
//
// Records bypass the store, so they work without a quorum. Their owner pushes each change to all live members and waits
// until they have applied it. A member that missed a change catches up in the background, and the digests that gossip
// exchanges repair any remaining difference. Package records holds the data structure and its merge rules.
//
// # A stopped daemon is not a dead host
//
// Containers keep running without their daemon, and the kernel keeps forwarding their packets. So a member's records stay in
// effect until it has been node.Down for the failover delay.
//
// For the same reason a daemon starts with the remote records that it last saved. Otherwise it would remove their
// forwarding entries and deny their names until it heard from the other members.
//
// A host that was down may have rebooted. So when it returns, its records stay a last resort until it has sent them again.
// That takes its daemon, whereas the host may be back as soon as its kernel answers.
package endpointsync
