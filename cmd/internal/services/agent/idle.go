package agent

import (
	"fmt"
	"net/netip"

	"github.com/minictl/minictl/netdriver/nl"
)

// connectionID identifies a TCP connection within a network namespace.
type connectionID struct{ local, remote netip.AddrPort }

// idleConnections returns the idle connections in a process's network namespace. If the kernel cannot tell, none counts as idle.
func idleConnections(pid int) map[connectionID]bool {
	found := map[connectionID]bool{}
	_ = nl.Enter(fmt.Sprintf("/proc/%d/ns/net", pid), func() error {
		connections, err := nl.TCPSockets(nl.Established)
		for _, c := range connections {
			found[connectionID{c.Local, c.Remote}] = isIdle(c)
		}
		return err
	})
	return found
}

// isIdle reports whether a server has answered its client, and both have been silent for lastCall since.
//
// The answer alone would not do. It may be the first part of a longer one, the client may be in a transaction, and the kernel's
// clock is too coarse to show a request that follows an answer at once. The silence leaves each of those lastCall to go on.
func isIdle(c nl.TCPSocket) bool {
	isAnswered := c.SinceSent <= c.SinceReceived && c.Queued == 0
	return isAnswered && c.SinceSent >= lastCall
}
