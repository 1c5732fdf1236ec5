package reverse

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/runtime/wait"
)

// This file runs on a dial-out host: one that accepts no connections from outside its LAN, usually because of NAT.

// The pause between dials doubles from redialMin up to one of the others.
const (
	redialMin     = 100 * time.Millisecond
	redialMax     = time.Second      // a member that has restarted cannot call this host any sooner
	redialRefused = 4 * time.Second  // each refusal is a line in the member's log
	redialLAN     = 30 * time.Second // most dial-out hosts are on other LANs, and one that starts on this one calls at once
)

// keep maintains a link, a multiplexed connection, to a member, and redials until gone is closed. It does not close the
// last link, which must still carry the reply to a leaving member. The transport drops that link later.
func (ls *Links) keep(ctx context.Context, gone <-chan struct{}, port Port, id node.ID) {
	backoff := wait.Backoff{Min: 2 * redialMin}
	for {
		lasted, err := ls.link(ctx, port, id)
		switch {
		case lasted > redialMax: // the link has worked for a while, so redial quickly
			backoff.Max = redialMin
		case errors.Is(err, transport.ErrOtherRelease): // the member is about to switch, or this host is
			backoff.Max = redialMax
		case ls.member(id).DialOut:
			backoff.Max = redialLAN
		case errdefs.IsPermissionDenied(err):
			backoff.Max = redialRefused
		default:
			backoff.Max = redialMax
		}

		pause := backoff.Next()
		select {
		case <-time.After(pause/2 + rand.N(pause/2)):
		case <-gone:
			return
		}
	}
}

// link dials a member and serves the link until it ends. A member's private address may belong to an unrelated machine
// on this LAN, in which case the handshake fails.
func (ls *Links) link(ctx context.Context, port Port, id node.ID) (lasted time.Duration, err error) {
	peer := ls.member(id)
	if peer.DialOut && peer.Addr == ls.self.Addr {
		return 0, nil // the member has the same private address on another LAN; this host would dial itself
	}

	conn, err := port.Dial(ctx, string(id), transport.Link)
	if err != nil {
		ls.log.Debug("cannot link to a member", "node", id, "name", peer.Name, "err", err)
		return 0, err
	}

	began := time.Now()
	ls.serve(ctx, port, conn, true)
	if !peer.DialOut {
		port.Drop(string(id)) // if the router has a new address, the other connections are dead too, and would take long to notice
	}
	return time.Since(began), nil
}
