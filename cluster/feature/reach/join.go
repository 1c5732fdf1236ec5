package reach

import (
	"cmp"
	"context"
	"crypto/rand"
	"net"
	"net/netip"
	"sync"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// Join is a host that is about to ask for admission.
type Join struct {
	Network transport.Network
	Token   identity.Token

	Self    node.Node
	Guessed bool // no operator has chosen Self.Addr, so a better one may replace it

	Conn   net.Conn   // to the admitting manager
	Client rpc.Sender // on Conn
}

// Try checks that the host and the managers it needs reach each other. It returns the record to be admitted with.
func (j Join) Try(ctx context.Context) (node.Node, error) {
	r := request{Token: j.Token.Secret, Node: j.Self, From: addrOf(j.Conn.LocalAddr()).Addr(), Guessed: j.Guessed}
	rand.Read(r.Secret[:])

	// The managers connect back to this host's control port, and recognize the host by its answers, signed with
	// r.Secret.
	shut, err := serveChallenges(ctx, j.Network, j.Self.LocalAddr(), r.Secret)
	if err != nil {
		return j.Self, err
	}
	defer shut()

	// The manager's ID is not known yet. "member" is a placeholder, since Client always uses Conn.
	v, err := callDialBack.Do(ctx, j.Client, "member", r)
	if err != nil {
		return j.Self, err
	}

	return v.apply(j.Self), j.dialManagers(ctx, v.Managers)
}

// dialManagers dials the managers at the addresses that they advertise. The first is the admitting one.
func (j Join) dialManagers(ctx context.Context, managers []node.Node) error {
	remote := addrOf(j.Conn.RemoteAddr())
	errs := make([]error, len(managers))

	var wg sync.WaitGroup
	for i, m := range managers {
		if m.DialOut || m.Addr == remote { // it accepts no connections, or Conn already proves its address
			continue
		}

		wg.Go(func() {
			conn, err := transport.DialJoin(ctx, j.Network, m.Addr.String(), j.Token.Digest)
			switch {
			case err == nil:
				conn.Close()
			case i == 0:
				errs[i] = errAdvertisedElsewhere(j.Self, m, remote, err)
			default:
				errs[i] = errManagerUnreached(j.Self, m, err)
			}
		})
	}
	wg.Wait()

	return cmp.Or(errs...)
}

func addrOf(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	ap := tcp.AddrPort()

	return netip.AddrPortFrom(ap.Addr().Unmap().WithZone(""), ap.Port())
}
