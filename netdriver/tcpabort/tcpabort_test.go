package tcpabort

import (
	"errors"
	"net"
	"net/netip"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// pair is a client and a server. The client reaches the server by a virtual address too, and appears there under another.
type pair struct {
	t              *testing.T
	client, server netdrivertest.Host
	listener       net.Listener
	balancer       *balance.Balancer
}

var serverVIP, clientVIP = netip.MustParseAddr("192.168.66.100"), netip.MustParseAddr("192.168.66.101")

func newPair(t *testing.T) *pair {
	t.Helper()
	hosts := netdrivertest.Hosts(t, 2)
	p := &pair{t: t, client: hosts[0], server: hosts[1]}
	p.server.Do(t, func() (err error) {
		p.listener, err = (&net.ListenConfig{KeepAlive: -1}).Listen(t.Context(), "tcp", ":80")
		return err
	})
	t.Cleanup(func() { _ = p.listener.Close() })

	p.balancer = balance.New()
	t.Cleanup(p.balancer.Close)
	p.must(p.balancer.Set(t.Context(), p.client.Path, balance.Spec{Services: balance.Services{serverVIP: {p.server.Addr}}}))
	p.must(p.balancer.Set(t.Context(), p.server.Path, balance.Spec{Sources: balance.Sources{p.client.Addr: clientVIP}}))
	return p
}

func (p *pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// connect returns both ends of a connection without keepalives.
func (p *pair) connect(to netip.Addr) (client, server net.Conn) {
	p.t.Helper()
	p.client.Do(p.t, func() (err error) {
		client, err = (&net.Dialer{KeepAlive: -1}).Dial("tcp", netip.AddrPortFrom(to, 80).String())
		return err
	})
	server, err := p.listener.Accept()
	p.must(err)

	for _, c := range []net.Conn{client, server} {
		p.t.Cleanup(func() { _ = c.Close() })
		p.must(c.SetDeadline(time.Now().Add(time.Minute)))
	}
	return client, server
}

func (p *pair) abort(k Kernel, h netdrivertest.Host, peer Peer, want int) []Connection {
	p.t.Helper()
	aborted, err := k.Abort(h.Path, []Peer{peer}, func() bool { return true })
	if err != nil || len(aborted) != want {
		p.t.Fatalf("aborted %v, %v; want %d", aborted, err, want)
	}
	return aborted
}

func (p *pair) wantEnded(c net.Conn) {
	p.t.Helper()
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, unix.ECONNABORTED) && !errors.Is(err, unix.ECONNRESET) {
		p.t.Errorf("a read from %s returns %v", c.RemoteAddr(), err)
	}
}

func TestAbortEndsOnlyThePeersConnections(t *testing.T) {
	p := newPair(t)
	var clients []net.Conn
	for _, to := range []netip.Addr{serverVIP, p.server.Addr, p.server.Addr6} {
		client, _ := p.connect(to)
		clients = append(clients, client)
	}

	own, virtual := []netip.Addr{p.server.Addr, p.server.Addr6}, []netip.Addr{serverVIP}
	sibling := Peer{Addresses: []netip.Addr{p.server.Addr.Next()}, Virtual: virtual}
	p.abort(Kernel{}, p.client, sibling, 0)
	_, err := Kernel{}.Abort(p.client.Path, []Peer{{Addresses: own, Virtual: virtual}}, func() bool { return false })
	if !errors.Is(err, ErrAddressTaken) {
		t.Errorf("with a successor at the address: %v", err)
	}

	p.abort(Kernel{}, p.client, Peer{Addresses: own, Virtual: virtual}, len(clients))
	for _, client := range clients {
		p.wantEnded(client)
	}
}

func TestAbortOnlyIncoming(t *testing.T) {
	p := newPair(t)
	_, server := p.connect(serverVIP)

	p.abort(Kernel{}, p.client, Peer{Addresses: []netip.Addr{p.server.Addr}, Virtual: []netip.Addr{serverVIP}, OnlyIncoming: true}, 0)
	p.abort(Kernel{}, p.server, Peer{Addresses: []netip.Addr{p.client.Addr}, Virtual: []netip.Addr{clientVIP}, OnlyIncoming: true}, 1)
	p.wantEnded(server)
}

func TestAbortWithoutDestroy(t *testing.T) {
	p := newPair(t)
	client, _ := p.connect(serverVIP)
	file, err := client.(*net.TCPConn).File()
	p.must(err)
	defer file.Close()

	reader := exec.CommandContext(t.Context(), "timeout", "60", "cat")
	reader.Stdin = file
	p.client.Do(t, reader.Start)

	p.abort(Kernel{withoutDestroy: true}, p.client, Peer{Addresses: []netip.Addr{p.server.Addr}, Virtual: []netip.Addr{serverVIP}}, 1)
	const timedOut = 124
	if _ = reader.Wait(); reader.ProcessState.ExitCode() == timedOut {
		t.Error("the reader was not woken")
	}
}

func TestNotifyReachesAnIdlePeer(t *testing.T) {
	p := newPair(t)
	client, server := p.connect(serverVIP)
	client6, _ := p.connect(p.server.Addr6)
	if from := server.RemoteAddr().String(); !strings.HasPrefix(from, clientVIP.String()+":") {
		t.Errorf("the client appears as %s", from)
	}

	netdrivertest.MustRun(t, p.server.Path, "nft add table inet cut")
	netdrivertest.MustRun(t, p.server.Path, "nft add chain inet cut out { type filter hook postrouting priority 0 ; policy drop ; }")
	aborted := p.abort(Kernel{}, p.server, Peer{Addresses: []netip.Addr{p.client.Addr, p.client.Addr6}, Virtual: []netip.Addr{clientVIP}}, 2)
	netdrivertest.MustRun(t, p.server.Path, "nft delete table inet cut")

	p.must(Kernel{}.Notify(p.server.Path, aborted))
	p.wantEnded(client)
	p.wantEnded(client6)
}

func TestUnreadAnswerIsNotLost(t *testing.T) {
	peer := Peer{Addresses: []netip.Addr{serverVIP}}
	for unread, want := range map[uint32]bool{1: true, 100: false} {
		if got := peer.mayOwn(nl.TCPSocket{State: nl.CloseWait, Remote: netip.AddrPortFrom(serverVIP, 80), Unread: unread}); got != want {
			t.Errorf("with %d unread bytes, aborted is %v", unread, got)
		}
	}
}
