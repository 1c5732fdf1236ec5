package memnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestRoutersTranslate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addr, port := netip.MustParseAddr, netip.MustParseAddrPort
		n, lan, private := New(), netip.MustParsePrefix("192.168.1.0/24"), port("192.168.1.10:1")
		home := n.Router(addr("198.51.100.1"), lan)
		cloud := n.Router(addr("203.0.113.7"), lan).Forward(private.Addr())
		atHome, inCloud := home.Wire(private.Addr()), cloud.Wire(private.Addr())

		if _, _, err := inCloud.Listen(t.Context(), port("203.0.113.7:1")); !errors.Is(err, syscall.EADDRNOTAVAIL) {
			t.Fatalf("listen on the public address: %v", err)
		}
		_, homeSocket, _ := atHome.Listen(t.Context(), private)
		l, cloudSocket, _ := inCloud.Listen(t.Context(), private)

		for _, public := range []netip.Addr{home.Public(), addr("198.51.100.2")} {
			home.SetPublic(public)
			if _, err := atHome.Dial(t.Context(), netip.Addr{}, "203.0.113.7:1"); err != nil {
				t.Fatal(err)
			}
			if c, _ := l.Accept(); c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr() != public {
				t.Fatalf("the call comes from %v", c.RemoteAddr())
			}

			b := make([]byte, 1)
			homeSocket.WriteTo([]byte("?"), net.UDPAddrFromAddrPort(port("203.0.113.7:1")))
			_, from, _ := cloudSocket.ReadFrom(b)
			cloudSocket.WriteTo([]byte("!"), from)
			if homeSocket.ReadFrom(b); b[0] != '!' {
				t.Fatalf("the reply is %q", b)
			}
		}

		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := inCloud.Dial(ctx, netip.Addr{}, "198.51.100.2:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("dial a masquerading router: %v", err)
		}
	})
}
