package firewall

import (
	"bufio"
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// A packet outside a connection's window is dropped: the host would answer it by a reset, in the container's name.
func TestStrayPacketsHarmNoConnection(t *testing.T) {
	l := newLab(t)
	l.ok(l.fw.SetPorts(context.Background(), "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")}))
	l.run("sysctl -qw net.netfilter.nf_conntrack_tcp_be_liberal=0")

	for _, c := range []struct{ what, from, to, dial string }{
		{"a container's way out", "c1", "client", "192.0.2.9:80"},
		{"a published port", "client", "c1", "192.0.2.1:8080"},
	} {
		t.Run(c.what, func(t *testing.T) {
			client, container := l.connect(c.from, c.to, c.dial)
			if c.from == "c1" {
				client, container = container, client
			}
			wire := l.listen("client")
			say(t, container, client)

			heard := wire.next()
			for len(heard.data) == 0 {
				heard = wire.next()
			}
			wire.send(segment{from: heard.to, to: heard.from, seq: heard.ack + 1<<30, ack: heard.seq + uint32(len(heard.data))})

			say(t, client, container)
			say(t, container, client)
		})
	}
}

// A connection that ends after the kernel has forgotten it leaves no packet with the container's own address outside.
func TestForgottenConnectionsLeakNoAddress(t *testing.T) {
	l := newLab(t)
	container, _ := l.connect("c1", "client", "192.0.2.9:80")
	wire := l.listen("client")

	l.run("conntrack -F")
	l.ok(container.Close())
	l.ask("c1", "tcp", "192.0.2.9:81") // refused; it comes after the packets of the end

	for {
		heard := wire.next()
		if heard.from.Addr().String() != "192.0.2.1" {
			t.Fatalf("a packet from %s to %s left the host", heard.from, heard.to)
		}
		if heard.to.Port() == 81 {
			return
		}
	}
}

// connect returns both ends of a TCP connection between two namespaces.
func (l *lab) connect(from, to, addr string) (here, there net.Conn) {
	l.t.Helper()
	var ln net.Listener
	l.ok(nl.Enter(l.path(to), func() (err error) {
		ln, err = net.Listen("tcp4", ":80")
		return err
	}))
	defer ln.Close()

	l.ok(nl.Enter(l.path(from), func() (err error) {
		here, err = net.Dial("tcp", addr)
		return err
	}))
	l.t.Cleanup(func() { _ = here.Close() })

	there, err := ln.Accept()
	l.ok(err)
	l.t.Cleanup(func() { _ = there.Close() })
	return here, there
}

// say sends a line from one end of a connection to the other.
func say(t *testing.T, from, to net.Conn) {
	t.Helper()
	const line = "still there?\n"
	if _, err := io.WriteString(from, line); err != nil {
		t.Fatal(err)
	}
	if got, err := bufio.NewReader(to).ReadString('\n'); err != nil || got != line {
		t.Fatalf("%q, %v", got, err)
	}
}

// wire sends and hears TCP segments in a namespace, past its connections.
type wire struct {
	l  *lab
	fd int
}

type segment struct {
	from, to netip.AddrPort
	seq, ack uint32
	data     []byte
}

func (l *lab) listen(ns string) wire {
	l.t.Helper()
	w := wire{l: l}
	l.ok(nl.Enter(l.path(ns), func() (err error) {
		w.fd, err = unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_TCP)
		return err
	}))
	l.t.Cleanup(func() { _ = unix.Close(w.fd) })
	return w
}

func (w wire) next() segment {
	w.l.t.Helper()
	packet := make([]byte, 2048)
	n, _, err := unix.Recvfrom(w.fd, packet, 0)
	w.l.ok(err)
	ip := packet[:n]
	tcp := ip[int(ip[0]&15)*4:]
	return segment{
		from: netip.AddrPortFrom(netip.AddrFrom4([4]byte(ip[12:])), binary.BigEndian.Uint16(tcp)),
		to:   netip.AddrPortFrom(netip.AddrFrom4([4]byte(ip[16:])), binary.BigEndian.Uint16(tcp[2:])),
		seq:  binary.BigEndian.Uint32(tcp[4:]), ack: binary.BigEndian.Uint32(tcp[8:]),
		data: tcp[int(tcp[12]>>4)*4:],
	}
}

// send sends an acknowledgement without data.
func (w wire) send(s segment) {
	w.l.t.Helper()
	tcp := make([]byte, 20)
	binary.BigEndian.PutUint16(tcp, s.from.Port())
	binary.BigEndian.PutUint16(tcp[2:], s.to.Port())
	binary.BigEndian.PutUint32(tcp[4:], s.seq)
	binary.BigEndian.PutUint32(tcp[8:], s.ack)
	tcp[12], tcp[13] = 5<<4, 0x10 // five words, ACK
	binary.BigEndian.PutUint16(tcp[14:], 1024)
	pseudo := []byte{0, unix.IPPROTO_TCP, 0, byte(len(tcp))}
	binary.BigEndian.PutUint16(tcp[16:], checksum(s.from.Addr().AsSlice(), s.to.Addr().AsSlice(), pseudo, tcp))
	w.l.ok(unix.Sendto(w.fd, tcp, 0, &unix.SockaddrInet4{Addr: s.to.Addr().As4()}))
}

// checksum is the Internet checksum (RFC 1071) of parts of even length.
func checksum(parts ...[]byte) uint16 {
	var sum uint32
	for _, p := range parts {
		for ; len(p) > 0; p = p[2:] {
			sum += uint32(binary.BigEndian.Uint16(p))
		}
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}

// A continuous flow that began while the rules were missing is translated once they are back.
func TestStreamsFromBeforeTheRepair(t *testing.T) {
	l := newLab(t)
	l.serve("client", "udp", "192.0.2.9:53")
	l.serve("c1", "udp", "172.18.0.2:53")
	l.ok(l.fw.SetPorts(context.Background(), "c1", []Port{port("udp", "", 5353, "172.18.0.2:53", "br-a")}))
	// Others' rules are there again at once, and have connections tracked.
	l.run("nft flush ruleset ; add table inet other ; add chain inet other in { type filter hook input priority 0 ; } ; add rule inet other in ct state established accept")

	streams := map[string]net.Conn{}
	for want, way := range map[string]struct{ from, to string }{
		"client saw 192.0.2.1": {"c1", "192.0.2.9:53"}, "c1 saw 192.0.2.9": {"client", "192.0.2.1:5353"},
	} {
		l.ok(nl.Enter(l.path(way.from), func() (err error) {
			streams[want], err = net.Dial("udp", way.to)
			return err
		}))
		defer streams[want].Close()
		_, _ = exchange(streams[want], "udp")
	}
	if _, err := l.fw.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}

	for want, c := range streams {
		l.expect(t, want, func() string { return outcome(exchange(c, "udp")) })
	}
}
