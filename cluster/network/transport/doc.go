// Package transport carries all control traffic between members through one port, bound to one address only.
//
// TCP carries TLS 1.3, and ALPN (RFC 7301) selects the Protocol. Except for Join, Rejoin, Renew and Link, both ends need a
// certificate from the cluster's CA, of any date. The client verifies the server's node ID rather than its address, and
// the server verifies that the client is a current member.
//
// After the handshake the client presents its Fence: cluster and epoch. A host from another cluster or epoch is
// rejected with an explanation. A member from another epoch may only use Rejoin and Link. A daemon with another
// protocol number may use nothing; see release.go.
//
// Calls, streams and gossip's exchanges share one kept connection for each pair of members; see Open.
//
// UDP carries gossip packets, which the gossip layer encrypts.
//
// Streams and packets for a member that cannot be dialled take a Detour, with the same handshake.
package transport
