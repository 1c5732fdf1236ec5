package cluster

import (
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/testing/memnet"
)

// lan connects the hosts of the current bubble.
var lan *memnet.Net

// bubble runs a test in virtual time, where a busy machine cannot make hosts miss their heartbeats. The test must not be
// parallel.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		pass(24 * time.Hour) // the clock starts in 2000, and no join token can have expired before that
		lan = memnet.New()
		t.Cleanup(func() { pass(time.Minute) }) // after the hosts have closed, what waits for a timer ends
		test(t)
	})
}

// lanWire lets a host use any address that freeAddr returns, and no other.
type lanWire struct{ memnet.Wire }

func (w lanWire) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	if !addr.Addr().IsLoopback() {
		return nil, nil, syscall.EADDRNOTAVAIL
	}
	return w.Wire.Listen(ctx, addr)
}

// freeAddr is the control port on one of 16 million addresses.
func freeAddr() netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, byte(1 + rand.N(254)), byte(rand.N(256)), byte(1 + rand.N(254))}), ControlPort)
}
