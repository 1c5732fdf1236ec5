// Package keyspace names the keys of the cluster's store. The names are persistent and shared between releases. Package
// kinds says what is done with each. A key that only one package uses need not be named here.
package keyspace

import "strings"

// Keys that the cluster packages write. All values are JSON.
const (
	NodePrefix      = "node/"      // + ID: a node.Node
	NamePrefix      = "node-name/" // + lower-case name: the node's ID, which keeps names unique
	SpecPrefix      = "node-spec/" // + ID: a node.Spec
	AllNodePrefixes = "node"       // matches the three above

	// In a takeover (`cluster recover`), one host continues a cluster that has lost its quorum. Each takeover starts a
	// new epoch, a generation of the store.
	Cluster  = "cluster"  // UUID and epoch; only in an external store
	Takeover = "takeover" // a takeover.Record, if there ever was a takeover
	Epochs   = "epochs"   // the past epochs

	Encryption = "encryption" // an encryption.Settings
	Format     = "format"     // a format.Record
	// FormatVeto is rewritten by a host that gives an upgrade up. Raising the protocol depends on its revision.
	FormatVeto = "format-veto"

	TokenPrefix       = "token/"        // + ID: a manager's join token
	WorkerTokenPrefix = "worker-token/" // + ID: a worker's join token

	CA            = "ca"           // the signing CA with its private key, so that any manager can admit a host
	NextCA        = "ca-next"      // the CA that a rotation introduces
	Roots         = "ca-roots"     // a trust.Roots
	Exposed       = "ca-exposed"   // names of the demoted hosts that have had the CA's key
	GossipKeys    = "gossip-keys"  // the first one encrypts
	NextGossipKey = "gossip-fresh" // digest of the gossip key that a rotation introduces
	SealingKey    = "sealing-key"  // ID of the key that seals secrets; never the key itself
)

// Keys of networks and their addresses.
const (
	NetworkPrefix = "network/"      // + ID
	Networks      = "networks"      // changes whenever a network is created or removed
	UsePrefix     = "use/"          // + network ID: changes whenever an address of that network is claimed
	Pools         = "address-pools" // the ranges that subnets come from; fixed by the first host

	PerHostNetworkPrefix = "per-host-network/" // + ID: a network of which each host makes its own instance

	// AddressPrefix is followed by "<network>/<ip>". The value must name its owner in the JSON field "node", so that the
	// address is freed when that node leaves.
	AddressPrefix = "address/"
	// FreedPrefix is followed by "<network>/<ip>". The key marks an address that a service's replica has had, and its
	// revision says how recently.
	FreedPrefix = "address-freed/"
)

// Keys of services and of what they need. The daemon defines their values.
const (
	ServicePrefix    = "service/"
	ServiceNames     = "service-names"    // changes with any name or published port, to keep them unique
	ServiceLeader    = "service-leader"   // which manager schedules services
	ServiceElection  = "service-election" // only in an external store
	SecretPrefix     = "secret/"
	ConfigPrefix     = "config/"
	ConfigDataPrefix = "config-data/"

	TaskPrefix    = "task/" // a task, which is one replica of a service
	StatusPrefix  = "task-status/"
	Settings      = "task-settings" // the options of `docker swarm init` and `update`
	BindingPrefix = "task-binding/" // which host's instance of a volume a replica runs on
	HoldPrefix    = "task-hold/"    // an order to keep replicas off one instance of a volume
	StoragePrefix = "task-storage/" // + node ID: the host's volumes and their snapshots
	PortsPrefix   = "task-ports/"   // + node ID: the services' ports that the host could not open
)

// Kind returns the key up to and including its first slash, or the whole key if it has no slash.
func Kind(key string) string {
	if i := strings.IndexByte(key, '/'); i >= 0 {
		return key[:i+1]
	}
	return key
}
