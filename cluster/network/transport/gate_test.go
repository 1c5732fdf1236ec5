package transport

import (
	"fmt"
	"net"
	"testing"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/identity"
)

// TestStrangersAtTheGate opens more silent connections than the gate holds. Members and joining hosts must still get
// in.
func TestStrangersAtTheGate(t *testing.T) {
	ca, peers, epoch := authority(t), book{}, fence.Fence{Cluster: "c", Epoch: "1.a"}
	a, _ := member(t, ca, epoch, peers)
	b, bID := member(t, ca, epoch, peers)
	for range maxStrangers + 20 {
		c, err := net.Dial("tcp", b.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}

	for range 3 {
		go b.Listener(RPC).Accept()
		if c, err := a.Dial(t.Context(), bID, RPC); err != nil {
			t.Errorf("a member: %v", err)
		} else {
			defer c.Close()
		}

		accepted := make(chan net.Conn, 1)
		go func() {
			c, _ := b.Listener(Join).Accept()
			accepted <- c
		}()
		c, err := DialJoin(t.Context(), Kernel{}, b.Addr().String(), identity.Digest(ca.Cert))
		if err != nil {
			t.Fatalf("a host that joins: %v", err)
		}
		defer c.Close()
		defer (<-accepted).Close()
	}

	b.gate.mu.Lock()
	defer b.gate.mu.Unlock()
	if n := len(b.gate.callers); n > maxStrangers {
		t.Errorf("%d strangers are served", n)
	}
}

// TestWhoGoes: the origin with the most connections is evicted, wherever the newest comes from.
func TestWhoGoes(t *testing.T) {
	g := gate{}
	from := func(ip string) net.Conn { return callFrom{addr: &net.TCPAddr{IP: net.ParseIP(ip), Port: 1}} }
	joins, member := from("192.0.2.1"), from("fd00::1")
	for _, c := range []net.Conn{joins, member} {
		if gone := g.enter(c); gone != nil {
			t.Fatal("too many already")
		}
	}

	for i := range 4 * maxStrangers {
		ip := "198.51.100.7"
		if i%2 == 1 {
			ip = fmt.Sprintf("2001:db8::%x", i) // one machine with as many addresses as it likes
		}
		if gone := g.enter(from(ip)); gone == joins || gone == member {
			t.Fatalf("%v had to go for caller %d", gone.RemoteAddr(), i)
		}
	}

	g.leave(joins)
	g.leave(joins)
	if len(g.callers) != maxStrangers-1 {
		t.Errorf("%d callers", len(g.callers))
	}
}

type callFrom struct {
	net.Conn
	addr net.Addr
}

func (c callFrom) RemoteAddr() net.Addr { return c.addr }
