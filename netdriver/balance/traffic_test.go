package balance

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// lab is a client and two replicas on one segment. No interface holds the service's addresses.
type lab struct {
	t        *testing.T
	b        *Balancer
	hosts    []netdrivertest.Host // the client first
	v4, v6   netip.Addr
	names    map[netip.Addr]string
	replicas []netdrivertest.Host
}

func newLab(t *testing.T) *lab {
	l := &lab{t: t, b: newBalancer(t), hosts: netdrivertest.Hosts(t, 3), names: map[netip.Addr]string{},
		v4: netip.MustParseAddr("192.168.66.100"), v6: netip.MustParseAddr("fd00:66::100")}
	l.replicas = l.hosts[1:]
	for i, h := range l.replicas {
		l.names[h.Addr], l.names[h.Addr6] = fmt.Sprint("r", i+1), fmt.Sprint("r", i+1)
		l.serve(h, fmt.Sprint("r", i+1))
	}
	return l
}

// serve answers with the replica's name, again and again, by TCP and UDP.
func (l *lab) serve(h netdrivertest.Host, name string) {
	h.Do(l.t, func() error {
		ln, err := net.Listen("tcp", ":80")
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { _ = ln.Close() })

		go func() {
			for {
				c, err := ln.Accept()
				if err != nil {
					return
				}
				go answer(c, name)
			}
		}()

		u, err := net.ListenPacket("udp", ":80")
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { _ = u.Close() })

		go func() {
			buf := make([]byte, 64)
			for {
				_, from, err := u.ReadFrom(buf)
				if err != nil {
					return
				}
				_, _ = u.WriteTo([]byte(name), from)
			}
		}()
		return nil
	})
}

func answer(c net.Conn, name string) {
	defer c.Close()
	buf := make([]byte, 64)
	for {
		if _, err := c.Read(buf); err != nil {
			return
		}
		if _, err := c.Write([]byte(name)); err != nil {
			return
		}
	}
}

// lead sets the service's backends on a host.
func (l *lab) lead(h netdrivertest.Host, replicas ...netdrivertest.Host) {
	l.t.Helper()
	w := Services{}
	for _, r := range replicas {
		w[l.v4], w[l.v6] = append(w[l.v4], r.Addr), append(w[l.v6], r.Addr6)
	}
	set(l.t, l.b, h.Path, w)
}

func (l *lab) dial(from netdrivertest.Host, network string, to netip.Addr) net.Conn {
	l.t.Helper()
	var c net.Conn
	from.Do(l.t, func() (err error) {
		c, err = net.DialTimeout(network, netip.AddrPortFrom(to, 80).String(), time.Minute)
		return err
	})
	l.t.Cleanup(func() { _ = c.Close() })
	return c
}

// ask sends one request and returns the name of the replica that answers.
func ask(t *testing.T, c net.Conn) string {
	t.Helper()
	buf := make([]byte, 64)
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Write([]byte("?")); err != nil {
		t.Fatalf("%s %v: %v", c.RemoteAddr().Network(), c.RemoteAddr(), err)
	}
	n, err := c.Read(buf)
	if err != nil {
		t.Fatalf("%s %v: %v", c.RemoteAddr().Network(), c.RemoteAddr(), err)
	}
	return string(buf[:n])
}

func TestConnections(t *testing.T) {
	l := newLab(t)
	client, r1, r2 := l.hosts[0], l.replicas[0], l.replicas[1]
	l.lead(client, r1, r2)
	for _, vip := range []netip.Addr{l.v4, l.v6} {
		for _, network := range []string{"tcp", "udp"} {
			t.Run(network+" "+vip.String(), func(t *testing.T) {
				l.lead(client, r1, r2)
				var open []net.Conn
				had := map[string]int{}
				for range 4 {
					c := l.dial(client, network, vip)
					had[ask(t, c)]++
					open = append(open, c)
				}
				if had["r1"] != 2 || had["r2"] != 2 {
					t.Errorf("of 4 connections went %v", had)
				}
				if c := open[0]; c.RemoteAddr().String() != netip.AddrPortFrom(vip, 80).String() {
					t.Errorf("the client sees %v", c.RemoteAddr())
				}

				l.lead(client, r2)
				for _, c := range open {
					if network == "udp" {
						if got := ask(t, c); got != "r2" {
							t.Errorf("r1 is taken out, and a packet goes to %s", got)
						}
						continue
					}
					had[ask(t, c)]--
				}

				if network == "tcp" && (had["r1"] != 0 || had["r2"] != 0) {
					t.Errorf("open connections have moved: %v", had)
				}

				for range 3 {
					if got := ask(t, l.dial(client, network, vip)); got != "r2" {
						t.Errorf("r1 is taken out, and a new connection goes to %s", got)
					}
				}
			})
		}
	}

	// With the last backend removed, open connections survive and new ones fail.
	c := l.dial(client, "tcp", l.v4)
	l.lead(client)
	if n, err := l.b.Repair(t.Context()); err != nil || n != 0 {
		t.Error(n, err)
	}
	if got := ask(t, c); got != "r2" {
		t.Errorf("%s", got)
	}
}

// A sender that keeps its socket, as statsd and syslog clients do, reaches the service again after any interruption.
func TestSteadySender(t *testing.T) {
	for name, interrupt := range map[string]func(l *lab, client string){
		"no backend": func(l *lab, client string) { set(l.t, l.b, client, nil) },
		"no daemon": func(l *lab, client string) {
			l.lead(l.hosts[0], l.replicas[0])
			l.b.Forget(client)
			if err := l.b.Adopt(l.t.Context(), client); err != nil {
				l.t.Fatal(err)
			}
		},
		"no rules": func(l *lab, client string) {
			netdrivertest.MustRun(l.t, client, "nft flush table inet minictl_services")
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t)
			client := l.hosts[0]
			// The kernel tracks flows only while some rule needs it, such as another service's.
			netdrivertest.MustRun(t, client.Path, "nft add table inet other ; add chain inet other c ; add rule inet other c ct state new")
			l.lead(client, l.replicas[1])

			interrupt(l, client.Path)
			var senders []net.Conn
			for _, vip := range []netip.Addr{l.v4, l.v6} {
				c := l.dial(client, "udp", vip)
				senders = append(senders, c)
				if name == "no daemon" {
					ask(t, c)
				} else if _, err := c.Write([]byte("lost")); err != nil {
					t.Fatal(err)
				}
			}

			l.lead(client, l.replicas[1])
			if _, err := l.b.Repair(t.Context()); err != nil {
				t.Fatal(err)
			}
			for _, c := range senders {
				if got := ask(t, c); got != "r2" {
					t.Errorf("%s leads to %s, want r2", c.RemoteAddr(), got)
				}
			}
		})
	}
}

// A flow that an earlier table has translated leaves a removed backend too, although the present one has not counted it.
func TestFlowOlderThanTheTable(t *testing.T) {
	l := newLab(t)
	client := l.hosts[0]
	netdrivertest.MustRun(t, client.Path, "nft add table inet other ; add chain inet other c ; add rule inet other c ct state new")
	l.lead(client, l.replicas[0])
	sender := l.dial(client, "udp", l.v4)
	ask(t, sender)

	netdrivertest.MustRun(t, client.Path, "nft delete table inet "+tableName)
	if _, err := l.b.Repair(t.Context()); err != nil {
		t.Fatal(err)
	}

	l.lead(client, l.replicas[1])
	if got := ask(t, sender); got != "r2" {
		t.Errorf("r1 is taken out, and a packet goes to %s", got)
	}
}

func TestOnlyTCP(t *testing.T) {
	l := newLab(t)
	client := l.hosts[0]
	l.lead(client, l.replicas...)
	k := l.b.find(client.Path, false).kernel

	for _, network := range []string{"tcp", "udp"} {
		ask(t, l.dial(client, network, l.v4))
		if got := k.onlyTCP(); got != (network == "tcp") {
			t.Errorf("after %s: %v", network, got)
		}
	}
}

// A replica may ask its own service, and be the one that answers.
func TestOwnService(t *testing.T) {
	l := newLab(t)
	r1, r2 := l.replicas[0], l.replicas[1]
	l.lead(r1, r1, r2)
	for _, vip := range []netip.Addr{l.v4, l.v6} {
		for _, network := range []string{"tcp", "udp"} {
			had := map[string]int{}
			for range 4 {
				had[ask(t, l.dial(r1, network, vip))]++
			}
			if had["r1"] != 2 || had["r2"] != 2 {
				t.Errorf("%s %s: %v", network, vip, had)
			}
		}
	}
}

func TestPing(t *testing.T) {
	l := newLab(t)
	if netdrivertest.Ping(l.hosts[0].Path, l.v4) {
		t.Fatal("somebody has the service's address")
	}
	l.lead(l.hosts[0], l.replicas...)
	for _, vip := range []netip.Addr{l.v4, l.v6} {
		if !netdrivertest.Reaches(l.hosts[0].Path, vip, true) {
			t.Errorf("no answer from %s", vip)
		}
	}
}

// connectsAtOnce checks that the first SYN is answered.
func connectsAtOnce(to netip.AddrPort) error {
	c, err := net.DialTimeout("tcp", to.String(), 30*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()

	f, err := c.(*net.TCPConn).File()
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := unix.GetsockoptTCPInfo(int(f.Fd()), unix.IPPROTO_TCP, unix.TCP_INFO)
	if err == nil && info.Total_retrans > 0 {
		err = fmt.Errorf("connect to %s: %d SYNs were lost", to, info.Total_retrans)
	}
	return err
}

// Whatever changes between two connections, none is lost.
func TestNoneIsLostWhileBackendsChange(t *testing.T) {
	l := newLab(t)
	client, r1, r2 := l.hosts[0], l.replicas[0], l.replicas[1]
	l.lead(client, r1, r2)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()

	failed := make(chan error, 1)
	go func() {
		defer close(failed)
		for ctx.Err() == nil {
			client.Do(t, func() error {
				for range 50 {
					if err := connectsAtOnce(netip.AddrPortFrom(l.v4, 80)); err != nil {
						failed <- err
						cancel()
						return nil
					}
				}
				return nil
			})
		}
	}()

	changes := 0
	for ; ctx.Err() == nil; changes++ {
		l.lead(client, l.replicas[changes%2:changes%2+1]...)
		l.lead(client, r1, r2)
		if changes%10 == 0 { // as a daemon that starts again
			l.b.Forget(client.Path)
			if err := l.b.Adopt(t.Context(), client.Path); err != nil {
				t.Fatal(err)
			}
		}
	}

	if err := <-failed; err != nil {
		t.Errorf("after %d changes: %v", changes, err)
	}
	t.Log(strings.TrimSpace(fmt.Sprintln(changes, "changes")))
}

// A service without backends refuses new connections, keeps the open ones, and lets a UDP sender go on until it has one again.
func TestServiceWithoutBackends(t *testing.T) {
	l := newLab(t)
	client := l.hosts[0]
	for _, vip := range []netip.Addr{l.v4, l.v6} {
		l.lead(client, l.replicas[0])
		open := l.dial(client, "tcp", vip)
		set(t, l.b, client.Path, Services{vip: nil})

		client.Do(t, func() error {
			if _, err := net.DialTimeout("tcp", netip.AddrPortFrom(vip, 80).String(), time.Minute); !errors.Is(err, unix.ECONNREFUSED) {
				t.Errorf("a new connection: %v", err)
			}
			return nil
		})
		ask(t, open)

		sender := l.dial(client, "udp", vip)
		if _, err := sender.Write([]byte("?")); err != nil {
			t.Error(err)
		}
		l.lead(client, l.replicas[0])
		ask(t, sender)
	}
}
