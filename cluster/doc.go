// Package cluster joins hosts into a cluster. It provides membership, liveness, a replicated store, and the location of
// every endpoint on a global network.
//
// A new host is a cluster of one: its store works at once and nothing listens on the network. Init opens port 7946 to
// other hosts, Join trades the cluster of one for another host's cluster, and Leave goes back. After the quorum is lost,
// Recover or Restore start a new epoch, and the other hosts rejoin it.
//
// A manager has the whole store and the cluster's keys. A worker has a filtered feed of the store, and nobody takes its word
// for anything but its own affairs.
//
// With Config.External, an external store replaces raft. There is no Init then: managers find the cluster in that store,
// or create it there, and register themselves. Anyone who can read that store is fully trusted, because it holds the CA's
// key. Workers Join through a manager as usual.
//
// # Objects
//
// Open returns a Cluster, which only assembles, starts and closes these objects. Each uses only those above it.
//
//	local.Host           this host's key, cluster.json and the node table
//	peers.Peers          the control port: who is alive or in another epoch, calls and streams
//	replica.Replica      this host's copy of the store, its leader and its voters
//	endpointsync.Replicator  the endpoint records
//	clones.Guard         whether this machine is the host, or a copy of it
//	View                 the members and the status, read only
//	Announcer            writes this host's node record
//	Secrets              seals and opens secrets
//	encryption.Keeper    whether containers' packets are encrypted, and the hosts' keys for that
//	Partitions           what remains to be merged after a takeover
//	Trust                join tokens, the CA and this host's certificate
//	roster, admission    who is a member; letting hosts in
//	ownRole, Roles       what this host holds for its role; promotion and demotion
//	server, lifecycle    what the port serves; reopening the port and the replica
//	Membership           Init, Join, Advertise, Leave and Remove
//	Recovery             Recover, Rejoin, Return, Backup and Restore
//
// A daemon builds itself on them, and then passes its Handlers to Start.
//
// # Layers
//
// The objects are made of the packages in five folders. Each folder imports only those below it here. The channels between hosts
// are listed in docs/design/channels.md.
//
// feature, what members do together:
//
//	endpointsync  replicates endpoint records and suspends those of dead hosts
//	takeover      tracks missing hosts and merges partitions after a lost quorum
//	readmit       lets a host come back as the node that it is
//	trust         join tokens, certificate renewal, rotation of the CA and the gossip key
//	sealing       encrypts secrets with keys that managers share
//	reach         dials a joining host back, and follows a changed public address
//	encryption    switches WireGuard on, and replaces its keys
//	clocks        tells which hosts' clocks are wrong
//	clones        keeps a copy of a host's disk out, and lets a new machine replace a dead one
//	backup        the backup file
//
// replica, this host's copy of the store:
//
//	feed          the Store of a worker
//	voters        chooses raft's voters and hands leadership over
//
// network, how members reach each other:
//
//	peers         assembles the rest of this folder
//	liveness      whether each member is up, busy, without its daemon or down
//	gossip        hashicorp/memberlist
//	rpc           typed calls and streams, each with the rule for its callers
//	reverse       links to the hosts that only dial out
//	transport     one port with mutual TLS, and one shared connection to each member
//	mux           streams on a connection
//	connqueue     a listener for connections accepted elsewhere
//
// data, what a host knows:
//
//	kinds         the table of what is stored, and of what is done with each kind
//	authz         what a member may write and read
//	keyspace      the keys in the store
//	local         this host's key, its state and the node table
//	node          a host's record, its state and the version gate
//	records       endpoint records and their merge rules
//	statedir      the files in Config.Dir, and the content of cluster.json
//	machine       the marks that tell a machine from its disk, and its standing
//	fence         a cluster's epochs
//	identity      node keys, certificates and the token format
//	keyring       the file of sealing keys
//	sanitize      other hosts' text without control characters
//
// store, the Store interface and Update:
//
//	raft          the Store that managers replicate among themselves
//	journal       the Store in etcd, Consul or ZooKeeper
//	history       whether two replicas have applied the same transactions
//	memstore      the Store in memory, on which both rest
//
// # Locks
//
// The lock in operations is held for a whole operation, including its network calls, and is taken first. Each object
// guards its own state with its own mutex. That of Peers may be taken under that of local.Host, never the reverse.
package cluster
