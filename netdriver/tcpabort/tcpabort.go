// Package tcpabort ends the TCP connections of a sandbox, a container's network namespace, to peers that are gone. Left
// alone, the kernel retransmits for a quarter of an hour, and never notices on a connection that only receives. The package
// also finds and ends the connections on which a container that has exited is still sending.
package tcpabort

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sockets"
)

// Peer is a container that is gone.
type Peer struct {
	Addresses []netip.Addr
	// Virtual are the virtual IPs of services, which load balancing in the sandbox may have translated to Addresses.
	Virtual []netip.Addr
	// OnlyIncoming spares the connections that the sandbox has opened to the peer.
	OnlyIncoming bool `json:"-"`
}

// Connection is a connection as it is on the wire, whatever addresses its socket shows.
type Connection struct{ Local, Remote netip.AddrPort }

// connectedStates are the states in which a socket, past its handshake, may wait for its peer.
var connectedStates = []nl.TCPState{nl.Established, nl.FinWait1, nl.FinWait2, nl.CloseWait}

// ErrAddressTaken means that a container has the address of a peer whose connections were to be aborted.
var ErrAddressTaken = errors.New("the address of a container that was gone is in use again")

// Kernel works on the sandboxes of this host.
type Kernel struct {
	// withoutDestroy is for tests of the kernels that cannot destroy a socket.
	withoutDestroy bool
}

// Abort ends the connections that the sandbox at path has with some peers, in either direction, and returns them. Their programs get
// an error, also if they are blocked in a read.
//
// A container may get a peer's address at any moment. So Abort calls areVacant after it has listed the connections: if the addresses
// are vacant even then, none of the connections is a successor's. Otherwise Abort ends none, and returns ErrAddressTaken.
func (k Kernel) Abort(path string, peers []Peer, areVacant func() bool) (aborted []Connection, err error) {
	err = nl.Enter(path, func() error {
		stale, err := findStale(peers)
		if err != nil || len(stale) == 0 {
			return err
		}
		if !areVacant() {
			return ErrAddressTaken
		}

		aborted = slices.Collect(maps.Values(stale))
		sockets := slices.Collect(maps.Keys(stale))
		err = k.destroy(sockets)
		if errors.Is(err, errors.ErrUnsupported) {
			err = disconnect(path, sockets) // works through the processes' file descriptors instead
		}
		return errors.Join(err, untrack(aborted))
	})
	return aborted, err
}

func (k Kernel) destroy(sockets []nl.TCPSocket) error {
	if k.withoutDestroy {
		return errors.ErrUnsupported
	}
	for _, socket := range sockets {
		isClosed := socket.Inode == 0 && slices.Contains(unsentStates, socket.State)
		if isClosed && !CanResetUnsent() {
			continue
		}
		if err := socket.Destroy(); err != nil {
			return err
		}
	}
	return nil
}

// untrack deletes the conntrack entries of connections. Otherwise NAT would change the ports of the segments that
// Notify later sends to reset the peer's side.
func untrack(connections []Connection) error {
	isAborted := map[Connection]bool{}
	for _, c := range connections {
		isAborted[c] = true
	}

	_, err := nl.DeleteFlows(context.Background(), func(f nl.Flow) bool {
		return f.Proto == unix.IPPROTO_TCP && (isAborted[Connection{f.Reply.Dst, f.Reply.Src}] || isAborted[Connection{f.Orig.Dst, f.Orig.Src}])
	})
	return err
}

// findStale returns the sockets of the calling thread's namespace that lead to one of the peers.
func findStale(peers []Peer) (map[nl.TCPSocket]Connection, error) {
	if sockets.HasNeverConnected(sockets.Here) {
		return nil, nil
	}

	candidates, err := nl.TCPSockets(append(connectedStates, nl.SynSent)...)
	if err != nil {
		return nil, err
	}

	candidates = slices.DeleteFunc(candidates, func(s nl.TCPSocket) bool {
		return !slices.ContainsFunc(peers, func(p Peer) bool { return p.mayOwn(s) })
	})
	if len(candidates) == 0 {
		return nil, nil // the usual case, which needs no conntrack dump
	}

	flows, err := nl.Flows()
	if err != nil {
		return nil, err
	}
	onWire := translations(flows)

	listeners, err := nl.Listeners()
	if err != nil {
		return nil, err
	}

	stale := map[nl.TCPSocket]Connection{}
	for _, s := range candidates {
		shown := Connection{s.Local, s.Remote}
		actual, isTracked := onWire[shown]
		isIncoming := slices.ContainsFunc(listeners, func(l netip.AddrPort) bool { return l.Port() == s.Local.Port() })

		// Conntrack forgets a connection after five idle days. Such a socket is stale in either case: it leads directly
		// to a gone peer, or to a virtual address whose translation is lost. A socket that is still connecting is spared,
		// because its next SYN is translated anew.
		isForgotten := !isTracked && s.State != nl.SynSent
		isStale := func(p Peer) bool {
			isPeers := p.mayOwn(s) && (isForgotten || slices.Contains(p.Addresses, actual.Remote.Addr()))
			return isPeers && (isIncoming || !p.OnlyIncoming)
		}
		if slices.ContainsFunc(peers, isStale) {
			stale[s] = cmp.Or(actual, shown)
		}
	}
	return stale, nil
}

// mayOwn reports whether a socket may be a stale connection to the peer. The caller must still check that conntrack
// does not translate the connection to another container.
func (p Peer) mayOwn(s nl.TCPSocket) bool {
	isDirect := slices.Contains(p.Addresses, s.Remote.Addr())
	switch {
	case !isDirect && !slices.Contains(p.Virtual, s.Remote.Addr()):
		return false
	case hasUnreadAnswer(s):
		return false
	case s.State == nl.SynSent:
		// Spare an attempt that can still succeed, because a replacement may answer at the peer's address. Abort one
		// that load balancing has sent to the vacant address, so that the client's next attempt gets another backend.
		return !isDirect
	}
	return true
}

// hasUnreadAnswer reports whether the peer has closed the connection, and the program has yet to read its last data. The program
// then gets EOF without any help.
func hasUnreadAnswer(s nl.TCPSocket) bool {
	return s.State == nl.CloseWait && s.Unread > 1 // the peer's FIN counts as one unread byte
}

// translations maps connections as their sockets show them to the same connections on the wire.
func translations(flows []nl.Flow) map[Connection]Connection {
	onWire := map[Connection]Connection{}
	for _, f := range flows {
		if f.Proto == unix.IPPROTO_TCP {
			onWire[Connection{f.Orig.Src, f.Orig.Dst}] = Connection{f.Reply.Dst, f.Reply.Src}
			onWire[Connection{f.Reply.Src, f.Reply.Dst}] = Connection{f.Orig.Dst, f.Orig.Src}
		}
	}
	return onWire
}
