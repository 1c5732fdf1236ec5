// Package transfer has what all transfers of volumes between hosts share. Package move hands a volume to another host, and package
// snapshot takes and restores dated copies of a volume. Each of the two has its own commit protocol.
//
// All three packages use these terms:
//
//   - An instance is a live volume on one host. Several hosts can each have an instance of the same name, with different data.
//   - A volume is live unless it is a leftover: the outdated, read-only one that a move or a restore has left behind.
//   - A replica is one slot of a service, such as db.1. It outlives the tasks that run in the slot.
//   - A binding is a record in the cluster's store that ties a replica to an instance. The replica runs on that host, or waits.
//   - A storage report is a host's list of its instances and snapshots in the store. It lags behind the host's disk.
//
// A move and a restore both read a [View], check with [View.CheckPlacement] and [CallPrepare] that the replicas can start on the
// target host, transfer the data, [Rebind] the replicas, and wait for them with a [ReplicaWaiter].
package transfer
