// Package protocol has the number that says which programs work together. It imports nothing, so that the client can have it
// on every system. The daemon's code knows the number as node.Protocol.
package protocol

// Number is the protocol of this source. Raise it with the first change after a release to a call between hosts, to a stored type, or
// to what minictl's client and the daemon expect of each other.
const Number = 8
