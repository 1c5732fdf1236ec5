package lab

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// listen opens UDP port 7 of a host.
func listen(t *testing.T, h *Host) (c *net.UDPConn) {
	t.Helper()
	if err := h.Do(func() (err error) { c, err = net.ListenUDP("udp4", &net.UDPAddr{Port: 7}); return err }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func send(t *testing.T, c *net.UDPConn, to netip.Addr, text string) {
	t.Helper()
	if _, err := c.WriteToUDPAddrPort([]byte(text), netip.AddrPortFrom(to, 7)); err != nil {
		t.Fatal(err)
	}
}

func receive(t *testing.T, c *net.UDPConn) (text string, from netip.AddrPort) {
	t.Helper()
	buf := make([]byte, 2000)
	c.SetReadDeadline(time.Now().Add(waitLimit))
	n, from, err := c.ReadFromUDPAddrPort(buf)
	if err != nil {
		t.Fatal(err)
	}
	return string(buf[:n]), from
}

func wantReach(t *testing.T, when string, from *Host, to netip.Addr, want bool) {
	t.Helper()
	try := ping
	if want {
		try = reached
	}
	if got := try(from, to); got != want {
		t.Errorf("%s: %s reaches %s: %v, want %v", when, from.Name(), to, got, want)
	}
}

func TestAddressTranslation(t *testing.T) {
	l := New(t)
	plain, public, cloud := l.Host("plain"), l.PublicHost("public"), l.CloudHost("cloud")
	flat := l.Router("flat")
	home, other := flat.Host("home"), l.Router("office").Host("other")
	if home.Addr() != other.Addr() || cloud.Addr() == cloud.PublicAddr() || public.Addr().IsPrivate() {
		t.Errorf("addresses: home %v, other %v, cloud %v, public %v", home.Addr(), other.Addr(), cloud.Addr(), public.Addr())
	}

	sockets := map[*Host]*net.UDPConn{}
	for _, h := range l.Hosts() {
		sockets[h] = listen(t, h)
	}

	exchange := func(a, b *Host) {
		t.Helper()
		send(t, sockets[a], b.PublicAddr(), "there")
		_, from := receive(t, sockets[b])
		if from.Addr() != a.PublicAddr() || a == cloud && from.Port() != 7 {
			t.Errorf("%s sees %s as %v", b.Name(), a.Name(), from)
		}

		sockets[b].WriteToUDPAddrPort([]byte("back"), from)
		receive(t, sockets[a])
	}

	for _, w := range []way{{plain, cloud}, {public, plain}, {cloud, public}, {home, plain}, {home, cloud}, {other, public}} {
		exchange(w.from, w.to)
	}
	wantReach(t, "no port forwarded", public, flat.PublicAddr(), false)
	wantReach(t, "a private address", public, home.Addr(), false)
	wantReach(t, "the name server", home, netip.MustParseAddr(Gateway), true)

	old := cloud.PublicAddr()
	flat.Renumber(netip.MustParseAddr("203.0.113.98"))
	cloud.Renumber(netip.MustParseAddr("203.0.113.99"))
	exchange(home, cloud)
	wantReach(t, "the old address", public, old, false)
}

func TestFaultsBehindRouters(t *testing.T) {
	l := New(t)
	cloud, flat := l.CloudHost("cloud"), l.Router("flat")
	home1, home2 := flat.Host("home1"), flat.Host("home2")

	l.Partition(cloud, home1)
	cloud.Renumber(netip.MustParseAddr("203.0.113.99"))
	wantReach(t, "its neighbour is partitioned", home2, cloud.PublicAddr(), true)
	wantReach(t, "partitioned", home1, cloud.PublicAddr(), false)

	l.Partition(home1, home2)
	l.Distance(home1, time.Millisecond, 0)
	wantReach(t, "partitioned on a long cable", home1, home2.Addr(), false)

	l.HealAll()
	home1.Halt()
	home1.Boot()
	wantReach(t, "booted", home1, cloud.PublicAddr(), true)

	l.Drop(cloud, "tcp", 9)
	wantReach(t, "dropped", home1, cloud.PublicAddr(), false)

	l.HealAll()
	l.Unplug(flat)
	wantReach(t, "the router is unplugged", home1, cloud.PublicAddr(), false)
	wantReach(t, "the router is unplugged", home1, home2.Addr(), true)
}

func TestLongCable(t *testing.T) {
	l := New(t)
	a, b := l.Host("a"), l.Host("b")
	from, to := listen(t, a), listen(t, b)

	const delay = 20 * time.Millisecond
	l.Distance(a, delay, 0)
	send(t, from, b.Addr(), "ARP first")
	receive(t, to)

	began := time.Now()
	send(t, from, b.Addr(), "there")
	receive(t, to)
	send(t, to, a.Addr(), "back")
	receive(t, from)
	if took := time.Since(began); took < 2*delay {
		t.Errorf("a round trip took %v", took)
	}

	// Order is kept, so the second shows that the first is gone.
	l.PathMTU(a, 1400)
	send(t, from, b.Addr(), string(make([]byte, 1400-28+1)))
	send(t, from, b.Addr(), string(make([]byte, 1400-28)))
	if got, _ := receive(t, to); len(got) != 1400-28 {
		t.Errorf("%d bytes passed", len(got))
	}

	// A stream has large segments without checksums until it leaves the veth.
	l.Distance(a, time.Millisecond, 1)
	var ln net.Listener
	if err := b.Do(func() (err error) { ln, err = net.Listen("tcp4", ":7"); return err }); err != nil {
		t.Fatal(err)
	}
	defer ln.Close()

	out, err := a.Dial(t.Context(), "tcp", b.Addr().String()+":7")
	if err != nil {
		t.Fatal(err)
	}

	sent := bytes.Repeat([]byte("0123456789"), 50_000)
	go func() { out.Write(sent); out.Close() }()
	in, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()

	in.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(in); !bytes.Equal(got, sent) {
		t.Errorf("%d of %d bytes arrived: %v", len(got), len(sent), err)
	}

	l.Distance(a, 0, 100)
	wantReach(t, "all is lost", a, b.Addr(), false)
}

func TestCapture(t *testing.T) {
	l := New(t)
	w := l.Capture()
	public, flat := l.PublicHost("public"), l.Router("flat")
	home1, home2 := flat.Host("home1"), flat.Host("home2")
	from, near, far := listen(t, home1), listen(t, home2), listen(t, public)

	send(t, from, home2.Addr(), "on the LAN")
	receive(t, near)
	send(t, from, public.Addr(), "on the wire")
	receive(t, far)
	if !w.Contains("on the LAN") || !w.Contains("on the wire") || w.Contains("never sent") {
		t.Errorf("captured %v", w.Packets())
	}
	if udp, tcp := w.Count("udp", 7), w.Count("tcp", 7); udp != 3 || tcp != 0 {
		t.Errorf("%d UDP and %d TCP packets, want 3 and 0", udp, tcp)
	}

	// Overflow: nobody reads, and the buffer is tiny.
	w.mu.Lock()
	w.raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 0) })
	for range 20 {
		send(t, from, home2.Addr(), "too much")
		receive(t, near)
	}
	w.mu.Unlock()

	w.raw.Control(w.drain)
	if err := w.Close(); w.err == nil || err != nil {
		t.Errorf("the overflow went unnoticed: %v, %v", w.err, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add(append(make([]byte, 12), append([]byte{8, 0, 0x45}, make([]byte, 27)...)...))
	f.Add(append(make([]byte, 12), append([]byte{0x86, 0xdd}, make([]byte, 44)...)...))
	f.Fuzz(func(t *testing.T, frame []byte) {
		if p := parse(frame); p.Proto != "" && !p.From.IsValid() {
			t.Errorf("%s without an address", p.Proto)
		}
	})
}
