// Package snapshot takes snapshots of volumes, stores them on other hosts, and restores them. A snapshot has all volumes of a replica as
// they were at one instant. Commands, messages and the API call it a copy.
//
// A manager's [Coordinator] decides, and sends orders to the [Host] of each machine that takes part. The source has the volumes, the
// backup host stores their snapshots, and the target receives a restore. An order lasts as long as the coordinator keeps its stream
// open, so nothing is left to clean up after a failure. The order also authorizes two hosts to exchange data, even if one is a worker.
//
// To take a snapshot:
//
//  1. The source opens the volumes, and reads the index of their last snapshot from the backup host.
//  2. The backup host fetches the changed blocks, while the volumes are in use.
//  3. The source freezes the containers that write to the volumes, captures the remaining changes on its own disk, and thaws them.
//  4. The backup host fetches the captured changes, and writes the snapshot's record. Package retention says which
//     old snapshots may go.
//
// To restore a snapshot:
//
//  1. The target fetches the snapshot from the backup host into a staging directory.
//  2. The target reports its present volumes as being restored, which stops their replicas. These volumes are saved as a snapshot too.
//  3. The target swaps the volumes.
//  4. The coordinator binds the replicas to the restored volumes.
//
// The leader takes snapshots by the users' schedules, and by default of all other data that services write; see defaults.go.
//
// Before a backup host is retired, a handover passes its snapshots on to other hosts; see handover.go.
//
// A volume's ID consists of a lineage, which stays the same through moves and restores, and a generation. A restore raises the
// generation, so that no replica takes the old data for the restored data. The leader retires earlier generations wherever they turn up.
// A retired volume counts as a snapshot; see leftover.go.
package snapshot
