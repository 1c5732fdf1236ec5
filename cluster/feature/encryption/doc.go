// Package encryption agrees on whether containers' packets travel through WireGuard, and on each host's key. The tunnel itself
// is the daemon's.
//
// The store holds the cluster's Settings, and each host follows them on its own:
//
//	Preparing   it makes a key, publishes the public half, and brings the tunnel up beside the plain path
//	On          it moves all packets into the tunnel, and records that in cluster.json
//
// The leader goes from one to the other once every host reaches every other through the tunnel. There is no way back: a host
// that has encrypted does so until it leaves, whatever an older copy of the store may say after a takeover or a restore.
//
// Until then, plain text stays off public addresses unless an operator has allowed it. See PlainText.
//
// WireGuard has one private key at a time. A host that replaces its key therefore tells the others directly, and does not
// wait for the store. WireGuard holds its packets for those two round trips, and while the others drain the old key's packets.
package encryption
