// Package records defines the endpoint records of global networks and how they merge. Each host owns one versioned
// snapshot, and merging does not depend on the order of messages. The package is pure; package endpointsync does the
// replication.
//
// Only its owner writes a snapshot. An Update carries a full snapshot or the delta between two versions. A Table
// accepts an Update that is newer than its copy, and asks for the full snapshot if a delta has the wrong base. Records
// are never merged individually, so there are no tombstones: equal versions mean equal records.
//
// A version is a pair. The incarnation grows with every start of the owner's daemon, and the counter with every change.
// An owner whose files were lost or restored may see a version of its own that is ahead of it. It then moves to a
// higher incarnation; see Table.Supersede.
package records
