package overlay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf/features"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/runtime/wait"
)

// fastPair has a container on each of two hosts that run the fast path.
type fastPair struct {
	a, b     *node
	one, two string // the containers' namespaces, with the addresses .2 and .3
	stopA    func()
}

// startFastPath returns once the programs are attached. A single ping sent earlier could be lost, because the kernel drops
// an interface's outgoing packets while it adds the clsact qdisc.
func (n *node) startFastPath(t *testing.T) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	reported := wait.NewWakeup()
	var running sync.WaitGroup
	running.Go(func() {
		defer reported.Send() // in case the namespace cannot be entered
		_ = nl.Enter(n.Path, func() error {
			n.driver.RunFastPath(ctx, func(state fastpath.State) {
				if state.Obstacle != "" {
					t.Log(state.Obstacle)
				}
				reported.Send()
			})
			return nil
		})
	})
	stop = func() {
		cancel()
		running.Wait()
	}
	t.Cleanup(stop)

	<-reported
	return stop
}

func newFastPair(t *testing.T) *fastPair {
	t.Helper()
	if version, err := features.LinuxVersionCode(); err == nil && version < fastpath.OldestLinux {
		t.Skip("this kernel is too old for the fast path")
	}
	p, w := &fastPair{}, testNetwork(0)
	p.a, p.b = nodes(t)
	p.one = p.a.join(t, w, 2, "one")
	p.a.peers(t, w, p.b, 3)
	p.stopA = p.a.startFastPath(t)
	p.b.startFastPath(t)
	p.two = p.b.join(t, w, 3, "two")
	p.b.peers(t, w, p.a, 2)
	p.awaitFast(t)
	return p
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); wait.Sleep(t.Context(), 100*time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("never: " + what)
		}
	}
}

// skipsTunnels reports whether some traffic leaves the counters of both hosts' VXLAN devices as they are.
func (p *fastPair) skipsTunnels(traffic func()) bool {
	counters := func() (all string) {
		for _, n := range []*node{p.a, p.b} {
			line, _ := netdrivertest.Run(n.driver.file(testNetwork(0).ID), "grep", tunnelName, "/proc/net/dev")
			all += line
		}
		return all
	}
	before := counters()
	traffic()
	return counters() == before
}

func (p *fastPair) awaitFast(t *testing.T) {
	t.Helper()
	eventually(t, "a ping takes the fast path", func() bool { return p.skipsTunnels(func() { reach(t, p.one, 3, true) }) })
}

// connect returns a function that has a megabyte echoed, always over the same connection.
func (p *fastPair) connect(t *testing.T) (echo func()) {
	t.Helper()
	var listener net.Listener
	var client net.Conn
	listenErr := nl.Enter(p.two, func() (err error) {
		listener, err = net.Listen("tcp", "10.0.0.3:7")
		return err
	})
	dialErr := nl.Enter(p.one, func() (err error) {
		client, err = net.DialTimeout("tcp", "10.0.0.3:7", time.Minute)
		return err
	})
	if err := errors.Join(listenErr, dialErr); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = errors.Join(client.Close(), listener.Close()) })
	go func() {
		if server, err := listener.Accept(); err == nil {
			defer server.Close()
			_, _ = io.Copy(server, server)
		}
	}()

	sent := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	return func() {
		t.Helper()
		_ = client.SetDeadline(time.Now().Add(time.Minute))
		go func() { _, _ = client.Write(sent) }()
		got := make([]byte, len(sent))
		if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("the echo differs: %v", err)
		}
	}
}

func TestFastPathUnderAnOpenConnection(t *testing.T) {
	t.Parallel()
	p := newFastPair(t)
	echo := p.connect(t)
	eventually(t, "TCP takes the fast path", func() bool { return p.skipsTunnels(echo) })

	for _, n := range []*node{p.a, p.b} {
		netdrivertest.MustRun(t, n.Path, "ethtool -K eth0 tx off rx off gro on")
	}
	eventually(t, "it does so without offloads", func() bool { return p.skipsTunnels(echo) })

	p.stopA()
	echo() // the kernel of a checks the headers that b still makes
	if left, _ := netdrivertest.Run(p.a.Path, "sh", "-c", "ip link; tc qdisc show dev eth0"); strings.Contains(left, "minifast") || strings.Contains(left, "clsact") {
		t.Errorf("left behind:\n%s", left)
	}
	p.a.startFastPath(t)
	p.awaitFast(t)

	for _, n := range []*node{p.a, p.b} {
		netdrivertest.MustRun(t, n.Path, "ip link set eth0 mtu 1400")
	}
	echo()
	netdrivertest.MustRun(t, p.a.driver.file(testNetwork(0).ID), "ip link del fast0")
	echo()
}

func TestFastPathObeysRulesThatDrop(t *testing.T) {
	t.Parallel()
	p := newFastPair(t)
	for hook, match := range map[string]string{"input": "ip saddr " + p.b.Addr.String(), "output": "udp dport 4789"} {
		rules := fmt.Sprintf("table ip admin { chain c { type filter hook %s priority 0; %s drop; }; }", hook, match)
		if out, err := netdrivertest.Run(p.a.Path, "nft", rules); err != nil {
			t.Fatal(out, err)
		}
		added := time.Now()
		var lastAttempt time.Duration
		eventually(t, "the rule applies", func() bool {
			lastAttempt = time.Since(added)
			return !netdrivertest.Ping(p.one, addr(3))
		})
		t.Logf("the rule for %s applied within %s", hook, lastAttempt)

		netdrivertest.MustRun(t, p.a.Path, "nft delete table ip admin")
		p.awaitFast(t)
	}
}

func TestFastPathKeepsTheNetworksRules(t *testing.T) {
	t.Parallel()
	p, w, other := newFastPair(t), testNetwork(0), testNetwork(1)
	received := func() string {
		counters, _ := netdrivertest.Run(p.two, "grep", "^Icmp:", "/proc/net/snmp")
		return counters
	}
	before := received()

	stranger := p.a.join(t, other, 4, "stranger")
	p.a.peers(t, other, p.b, 3) // the same address and MAC as in w
	reach(t, stranger, 3, false)
	netdrivertest.MustRun(t, p.one, "ip addr add 10.0.0.9/32 dev eth0")
	_, _ = netdrivertest.Run(p.one, "busybox", "ping", "-c", "1", "-W", "1", "-I", "10.0.0.9", "10.0.0.3")
	p.a.join(t, w, 3, "moved here")
	reach(t, p.one, 3, true)
	if received() != before {
		t.Error("a packet has come from another network, with a forged source, or for an address that has moved")
	}
}

func TestFastPathLeavesUnknownSendersToTheFirewall(t *testing.T) {
	t.Parallel()
	p, closed := newFastPair(t), testNetwork(1)
	intruder := p.a.join(t, closed, 4, "intruder")
	p.a.peers(t, closed, p.b, 5)
	target := p.b.join(t, closed, 5, "target")
	rule := fmt.Sprintf("table ip closed { chain c { type filter hook input priority 0; udp dport 4789 @th,96,24 %d drop; }; }", closed.VNI)
	if out, err := netdrivertest.Run(p.b.Path, "nft", rule); err != nil {
		t.Fatal(out, err)
	}
	p.awaitFast(t)

	before, _ := netdrivertest.Run(target, "grep", "^Icmp:", "/proc/net/snmp")
	reach(t, intruder, 5, false)
	if after, _ := netdrivertest.Run(target, "grep", "^Icmp:", "/proc/net/snmp"); after != before {
		t.Error("a packet has entered the closed network")
	}
}

// TestFastPathDeliversBatchedDatagrams sends as QUIC's libraries do.
func TestFastPathDeliversBatchedDatagrams(t *testing.T) {
	t.Parallel()
	const size, count = 1000, 3
	p := newFastPair(t)
	var receiver net.PacketConn
	listenErr := nl.Enter(p.two, func() (err error) {
		receiver, err = net.ListenPacket("udp", "10.0.0.3:7")
		return err
	})
	sendErr := nl.Enter(p.one, func() error {
		socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		return errors.Join(err,
			unix.SetsockoptInt(socket, unix.IPPROTO_UDP, unix.UDP_SEGMENT, size),
			unix.Sendto(socket, make([]byte, size*count), 0, &unix.SockaddrInet4{Addr: [4]byte{10, 0, 0, 3}, Port: 7}),
			unix.Close(socket))
	})
	if err := errors.Join(listenErr, sendErr); err != nil {
		t.Fatal(err)
	}
	defer receiver.Close()

	_ = receiver.SetDeadline(time.Now().Add(time.Minute))
	for range count {
		if n, _, err := receiver.ReadFrom(make([]byte, size*count)); n != size {
			t.Fatalf("got %d bytes: %v", n, err)
		}
	}
}

func TestRouterReceivesByTheUsualPath(t *testing.T) {
	t.Parallel()
	p := newFastPair(t)
	netdrivertest.MustRun(t, p.two, "busybox sysctl -w net.ipv4.ip_forward=1")
	netdrivertest.MustRun(t, p.one, "ip route add 10.0.0.77 via 10.0.0.3")
	reach(t, p.one, 77, false)
	eventually(t, "five pings in a row take the usual path", func() bool {
		return !slices.ContainsFunc(make([]int, 5), func(int) bool { return p.skipsTunnels(func() { reach(t, p.one, 3, true) }) })
	})
}
