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

	Cluster  = "cluster"  // UUID and epoch; only in an external store
	Takeover = "takeover" // a takeover.Record, if there ever was a takeover
	Epochs   = "epochs"   // the past epochs

	Encryption = "encryption" // an encryption.Settings

	TokenPrefix = "token/" // + ID: a manager's join token
	// WorkerTokenPrefix is apart from TokenPrefix, because earlier releases give every right to a token there.
	WorkerTokenPrefix = "worker-token/"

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
	Pools         = "address-pools" // fixed by the first host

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
	ServiceNames     = "service-names"
	ServiceLeader    = "service-leader"
	ServiceElection  = "service-election" // only in an external store
	SecretPrefix     = "secret/"
	ConfigPrefix     = "config/"
	ConfigDataPrefix = "config-data/"

	TaskPrefix    = "task/"
	StatusPrefix  = "task-status/"
	Settings      = "task-settings"
	BindingPrefix = "task-binding/"
	HoldPrefix    = "task-hold/"
	StoragePrefix = "task-storage/"
	VolumesPrefix = "task-volumes/"
	PortsPrefix   = "task-ports/"
)

// Kind returns the key up to and including its first slash, or the whole key if it has no slash.
func Kind(key string) string {
	if i := strings.IndexByte(key, '/'); i >= 0 {
		return key[:i+1]
	}
	return key
}
