// Package cluster joins hosts into a cluster. It provides membership, liveness, a replicated store, and the location of
// every endpoint on a global network.
//
// A new host is a cluster of one: its store works at once and nothing listens on the network. Init opens port 7946 to
// other hosts, Join trades the cluster of one for another host's cluster, and Leave goes back. After the quorum is lost,
// Recover or Restore start a new epoch, and the other hosts rejoin it.
//
// With Config.External, an external store replaces raft. There is no Init or Join then: hosts find the cluster in that
// store, or create it there, and register themselves. Anyone who can read that store is fully trusted, because it holds
// the CA's key.
//
// # Packages
//
// This package is the façade. It owns the operations that replace a host's identity, replica or listening port, and it
// connects the packages below, none of which imports it.
//
// Features:
//
//	presence    replicates endpoint records and suspends those of dead hosts
//	voters      chooses raft's voters and hands leadership over
//	takeover    tracks missing hosts and merges partitions after a lost quorum
//	trust       join tokens, certificate renewal, rotation of the CA and the gossip key
//	sealing     encrypts secrets with keys that members share
//	authz       what a member may write to the store
//	backup      the backup file
//	contents    what users would lose with a store
//
// Data:
//
//	node        a host's record
//	records     endpoint records and their merge rules
//	keyspace    the keys in the store
//	statedir    the files in Config.Dir, and the content of cluster.json
//	identity    node keys, certificates and the token format
//	keyring     the file of sealing keys
//
// Storage:
//
//	store       the Store interface; below it, the in-memory and external implementations
//	raft        the Store that members replicate among themselves
//	boltfile    bbolt on disks that fail or fill up
//
// Network:
//
//	transport   one port for all protocols, with mutual TLS and epoch fencing
//	rpc         calls and streams between members
//	gossip      failure detection
//	connqueue   a listener for connections accepted elsewhere
//
// # Locks
//
// Cluster.op is held for a whole operation, including its network calls. Cluster.mu guards the state in memory and is
// taken after op. The packages above have their own locks.
package cluster
