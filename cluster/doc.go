// Package cluster joins hosts into a cluster. It provides membership, liveness, a replicated store, and the location of
// every container's endpoint on a network that spans hosts.
//
// A new host is standalone, a cluster of one: its store works at once and nothing listens on the network. Init opens port
// 7946 to other hosts, Join enters another host's cluster, and Leave makes the host standalone again. After the quorum is
// lost, Recover (a takeover) or Restore starts a new generation of the store, called an epoch, and the other hosts rejoin.
//
// A manager has the whole store and the cluster's keys. A worker has a filtered feed of the store, and may write only the
// records that concern the worker itself.
//
// With Config.External, an external store replaces raft. There is no Init then: managers find the cluster in that store,
// or create it there, and register themselves. Anyone who can read that store is fully trusted, because it holds the CA's
// key. Workers Join through a manager as usual.
//
// This package only assembles, starts and closes the objects of the packages below it. A daemon calls Open, builds itself
// on the fields of Cluster, and then passes its Handlers to Start.
//
// # Layers
//
// Each layer imports only the layers that follow it here, which testing/arch enforces. The channels between hosts are listed
// in docs/design/channels.md.
//
// The commands, each package a layer:
//
//	recovery      recover from a lost quorum, rejoin, back up and restore
//	membership    init, join, advertise, leave and remove; admitting other hosts; joining through an external store
//
// component, the long-lived parts of a member, each package a layer:
//
//	lifecycle     opens and reopens the control port and the local store, and follows changes of address
//	roles         promotion and demotion
//	roster        the table of members, and this host's own record
//	credentials   keeps this host's certificate and keys current
//	partitions    what remains to be merged after a takeover
//	view          the members and the status, read only
//	core          the configuration, the operation lock, and the Env that all components share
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
// replica, the LocalStore, which is this host's copy of the store:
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
//	protocol      the number that says which programs work together
//	records       endpoint records and their merge rules
//	statedir      the files in Config.Dir, and the content of cluster.json
//	machine       the identifiers that tell a machine from its clones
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
//	memstore      the Store in memory, on which raft and journal build
//
// # Locks
//
// The lock in core.Operations is held for a whole operation, including its network calls, and is taken first. Each object
// guards its own state with its own mutex. The mutex of Peers may be taken under the mutex of local.Host, never the reverse.
package cluster
