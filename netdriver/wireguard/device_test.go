package wireguard

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// checkListing compares the namespace of host 1 with what the kernel should say of it.
func checkListing(t *testing.T, h *host) {
	t.Helper()
	kind := map[bool]string{true: "tun", false: "wireguard"}[h.config.Userspace]
	want := fmt.Sprintf(`link lo mtu 65536 up lower_up
  addr 127.0.0.1/8 scope host
link mini_wg %s mtu %d up lower_up
  addr 248.0.0.1/8 scope global
  addr 249.0.0.1/8 scope global
route 248.0.0.0/8 dev mini_wg scope link src 248.0.0.1
route 249.0.0.0/8 dev mini_wg scope link src 249.0.0.1
`, kind, h.spec.MTU)

	var got string
	for line := range strings.Lines(netdrivertest.Listing(t, h.device.Namespace())) {
		if !strings.HasPrefix(line, "link ") || strings.Contains(line, " up") { // not the links that modules put everywhere
			got += line
		}
	}
	if !slices.Equal(slices.Sorted(strings.Lines(got)), slices.Sorted(strings.Lines(want))) {
		t.Errorf("the namespace has\n%swant\n%s", got, want)
	}

	netdrivertest.Host{Path: h.device.Namespace()}.Do(t, func() error {
		for _, key := range []string{"ip_forward", "conf/all/rp_filter", "conf/mini_wg/send_redirects", "conf/mini_wg/accept_redirects"} {
			if value, err := nl.Sysctl("net/ipv4/" + key); value != "0" {
				t.Errorf("%s is %q, %v", key, value, err)
			}
		}
		return nil
	})
}

// TestLife: a device is made, taken over by the next daemon with its session, and removed without a trace.
func TestLife(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		before := netdrivertest.Listing(t, a.Path)
		if _, err := a.device.Status(); !errdefs.IsNotFound(err) {
			t.Errorf("status without a device: %v", err)
		}

		if got := a.set(); got != (Changes{Namespace: true}) {
			t.Errorf("first Set: %+v", got)
		}
		b.set()
		checkListing(t, a)
		a.mustReach(b.direct())
		a.mustReach(b.direct()) // wireguard-go may count a packet after its answer has come, but does so before it sends the next

		first := a.sees(b)
		if first.Endpoint != b.endpoint() || time.Since(first.Handshake) > time.Minute || first.Sent < 1420 || first.Received < 1420 {
			t.Errorf("after a ping: %+v", first)
		}

		for range 2 {
			if got := a.set(); got != (Changes{}) {
				t.Errorf("the same again: %+v", got)
			}
			a.restart()
		}
		a.mustReach(b.direct())
		if got := a.sees(b); !got.Handshake.Equal(first.Handshake) {
			t.Errorf("the session is another: %+v, was %+v", got, first)
		}

		a.spec.MTU, a.spec.Port = 1300, port+1
		a.set()
		checkListing(t, a)
		a.mustReach(b.direct())

		listen(t, a.device.Namespace(), 0) // keeps the namespace alive
		a.remove()
		a.remove()
		listen(t, a.Path, port+1)
		if after := netdrivertest.Listing(t, a.Path); after != before {
			t.Errorf("the host has\n%shad\n%s", after, before)
		}
		if left := files(t, a.Dir); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	})
}

func files(t *testing.T, dir string) (paths []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// TestRelay: two hosts that do not know each other talk through a third, one over IPv4 and one over IPv6.
func TestRelay(t *testing.T) {
	eachKind(t, 3, func(t *testing.T, hosts []*host) {
		relay, a, b := hosts[0], hosts[1], hosts[2]
		relay.spec.Forward = true
		for i, h := range []*host{a, b} {
			h.spec.Peers = h.spec.Peers[:1]
			h.spec.Peers[0].Allowed = append(only(relay.direct()), netip.MustParsePrefix("249.0.0.0/8"))
			relay.spec.Peers[i].Allowed = append(only(h.direct()), only(h.relayed())...)
		}
		b.spec.Peers[0].Endpoint = netip.AddrPortFrom(relay.Addr6, port)
		relay.spec.Peers[1].Endpoint = netip.AddrPort{}
		setAll(hosts)

		b.mustReach(a.relayed())
		a.mustReach(b.relayed())
		if got := relay.sees(b).Endpoint; got != netip.AddrPortFrom(b.Addr6, port) {
			t.Errorf("the relay sees b at %s", got)
		}

		relay.spec.Forward = false
		if got := relay.set(); got != (Changes{}) {
			t.Errorf("a new wish counts as %+v", got)
		}
		checkListing(t, relay)
	})
}

// TestKeyChange: one host changes its key. The other, which was never told its endpoint, can speak first. A third notices nothing.
func TestKeyChange(t *testing.T) {
	eachKind(t, 3, func(t *testing.T, hosts []*host) {
		a, b, c := hosts[0], hosts[1], hosts[2]
		b.spec.Peers[0].Endpoint = netip.AddrPort{}
		setAll(hosts)
		a.mustReach(b.direct())
		c.mustReach(b.direct())
		session := b.sees(c).Handshake

		stop := stream(t, c, b)
		for round := range byte(2) {
			a.spec.PrivateKey[2] = round + 1
			b.spec.Peers[0].Key = a.spec.PrivateKey.Public()
			a.set()
			b.set()
			outwaitFloodGuard()
			b.mustReachAtOnce(a.direct())
			b.restart() // the second change finds a new daemon
		}
		stop()

		if got := b.sees(c).Handshake; !got.Equal(session) {
			t.Error("the bystander's session is another")
		}
		if _, have, err := b.device.read(t.Context()); err != nil || len(have.Peers) != 2 {
			t.Errorf("an old key is left: %+v, %v", have, err)
		}
	})
}

// stream sends one datagram after the other until it is stopped, and fails the test if one is lost.
func stream(t *testing.T, from, to *host) (stop func()) {
	t.Helper()
	out, in := listen(t, from.device.Namespace(), 0), listen(t, to.device.Namespace(), 9)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		var err error
		for buf := make([]byte, 100); err == nil && ctx.Err() == nil; {
			if _, err = out.WriteToUDPAddrPort(buf, netip.AddrPortFrom(to.direct(), 9)); err == nil {
				_ = in.SetReadDeadline(time.Now().Add(10 * time.Second))
				_, err = in.Read(buf)
			}
		}
		done <- err
	}()

	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the stream broke: %v", err)
		}
	}
}

// TestEndpoints: a learned endpoint beats an old wish, even after a reboot. A new wish and SetEndpoint beat that.
func TestEndpoints(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		nowhere := func(n uint16) netip.AddrPort { return netip.AddrPortFrom(b.Addr, n) }
		check := func(when string, want netip.AddrPort) {
			t.Helper()
			if got := a.sees(b).Endpoint; got != want {
				t.Fatalf("%s: the endpoint is %s, want %s", when, got, want)
			}
		}

		a.spec.Peers[0].Endpoint = nowhere(1)
		setAll(hosts)
		b.mustReach(a.direct())
		a.set()
		check("after roaming", b.endpoint())

		saved, _ := os.Stat(a.device.memory.file)
		a.mustReach(b.direct())
		a.aim(b, nowhere(2)) // its own look at the device finds the answer
		session := a.sees(b).Handshake
		a.set()
		check("after SetEndpoint", nowhere(2))
		if session.IsZero() {
			t.Error("SetEndpoint dropped a session that worked")
		}
		if now, _ := os.Stat(a.device.memory.file); !os.SameFile(saved, now) {
			t.Error("the file was written without news")
		}

		if err := a.device.process.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		a.Do(t, a.device.namespace.remove)
		a.restart()
		a.set()
		check("after a reboot", b.endpoint())

		a.spec.Peers[0].Endpoint = nowhere(3)
		a.restart()
		a.set()
		check("after a new wish", nowhere(3))

		// This handshake is lost, and WireGuard would wait five seconds for its answer.
		if _, err := listen(t, a.device.Namespace(), 0).WriteToUDPAddrPort(nil, netip.AddrPortFrom(b.direct(), 9)); err != nil {
			t.Fatal(err)
		}
		outwaitFloodGuard()
		a.aim(b, b.endpoint())
		a.mustReachAtOnce(b.direct())

		if err := a.device.SetEndpoint(t.Context(), "stranger", nowhere(4)); !errdefs.IsNotFound(err) {
			t.Errorf("aim at a stranger: %v", err)
		}
	})
}

// TestRepair: whatever others do, the next Set counts it and undoes it.
func TestRepair(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		ip := func(command string) func() { return func() { a.inside("ip " + command) } }
		wg := func(change wgtypes.Config) func() { return func() { a.meddle(change) } }
		peer := func(p wgtypes.PeerConfig) func() { return wg(wgtypes.Config{Peers: []wgtypes.PeerConfig{p}}) }
		unmount := func(path string) func() { return func() { a.Do(t, func() error { return sandbox.Remove(path) }) } }
		keyOfB := wgtypes.Key(b.asPeer().Key)

		harms := map[string]func(){
			"link deleted":    ip("link delete mini_wg"),
			"link down":       ip("link set mini_wg down"),
			"link renamed":    func() { a.inside("ip link set mini_wg down"); a.inside("ip link set mini_wg name other") },
			"MTU":             ip("link set mini_wg mtu 1000"),
			"address deleted": ip("address delete 248.0.0.1/8 dev mini_wg"),
			"address added":   ip("address add 10.1.1.1/24 dev mini_wg"),
			"route deleted":   ip("route delete 248.0.0.0/8"),
			"way out":         ip("link add out up type veth peer name in"),
			"forwarding":      func() { a.inside("busybox sysctl -w net.ipv4.ip_forward=1") },
			"file deleted":    unmount(a.device.Namespace()),
			"anchor deleted":  unmount(a.device.namespace.anchor),
			"key":             wg(wgtypes.Config{PrivateKey: &wgtypes.Key{1: 99}}),
			"port":            wg(wgtypes.Config{ListenPort: new(99)}),
			"peer removed":    peer(wgtypes.PeerConfig{PublicKey: keyOfB, Remove: true}),
			"peer changed":    peer(wgtypes.PeerConfig{PublicKey: keyOfB, PresharedKey: &wgtypes.Key{1}, ReplaceAllowedIPs: true}),
			"peer added": peer(wgtypes.PeerConfig{
				PublicKey:  wgtypes.Key(Key{1: 99}.Public()),
				AllowedIPs: []net.IPNet{{IP: b.direct().AsSlice(), Mask: net.CIDRMask(32, 32)}},
			}),
		}
		if a.config.Userspace {
			harms["process killed"] = func() { a.signal(unix.SIGKILL) }
			harms["process hung"] = func() { a.signal(unix.SIGSTOP); a.device.process.Patience = time.Second }
		}

		setAll(hosts)
		for name, harm := range harms {
			t.Log(name)
			harm()
			if got := a.set(); got.Repaired == 0 || got.Namespace {
				t.Errorf("%s: %+v", name, got)
			}

			a.device.process.Patience = b.device.process.Patience
			if got := a.set(); got != (Changes{}) {
				t.Errorf("%s, once more: %+v", name, got)
			}
			checkListing(t, a)
			outwaitFloodGuard()
			a.mustReach(b.direct())
		}
	})
}

// signal sends a signal to the process, and waits for its effect.
func (h *host) signal(s unix.Signal) {
	h.t.Helper()
	pid, err := h.device.process.PID()
	if pid == 0 {
		h.t.Fatalf("no process: %v", err)
	}
	if err := unix.Kill(pid, s); err != nil {
		h.t.Fatal(err)
	}
	_ = unix.Waitid(unix.P_PID, pid, new(unix.Siginfo), unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil) // it may be reaped already
}

// TestNamespaceDeleted: a daemon that starts after `ip netns delete` finds the namespace again, with its sockets and sessions.
func TestNamespaceDeleted(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		setAll(hosts)
		stop := stream(t, a, b)
		defer stop()

		if err := sandbox.Remove(a.device.Namespace()); err != nil {
			t.Fatal(err)
		}
		a.restart()
		if got := a.set(); got.Namespace {
			t.Errorf("%+v", got)
		}
		a.mustReach(b.direct())
	})
}

// TestPortTaken: the error names the port, and the device works once the port is free.
func TestPortTaken(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		b.set()
		other := listen(t, a.Path, port)
		for range 2 {
			if got, err := a.trySet(); !got.Namespace || err == nil || !strings.Contains(err.Error(), "UDP port 7947 is taken") {
				t.Fatalf("%+v, %v", got, err)
			}
		}

		freePort(t, other)
		if got := a.set(); got != (Changes{Namespace: true}) {
			t.Errorf("%+v", got)
		}
		a.mustReach(b.direct())
	})
}

// freePort closes a socket for good: a child of a parallel test has a copy of it between fork and exec.
func freePort(t *testing.T, c *net.UDPConn) {
	t.Helper()
	syscall.ForkLock.Lock()
	defer syscall.ForkLock.Unlock()
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestKeyStaysSecret: the private key is in no file, and in neither the arguments nor the environment of the process.
func TestKeyStaysSecret(t *testing.T) {
	a := newHosts(t, 2, 0)[0]
	copy(a.spec.PrivateKey[:], "0123456789abcdefghijklmnopqrstuv")
	a.set()

	pid, _ := a.device.process.PID()
	key := wgtypes.Key(a.spec.PrivateKey)
	for _, path := range append(files(t, a.Dir), fmt.Sprintf("/proc/%d/cmdline", pid), fmt.Sprintf("/proc/%d/environ", pid)) {
		text, _ := os.ReadFile(path) // not all of them can be read
		for _, form := range []string{string(key[1:20]), key.String()[4:20], fmt.Sprintf("%x", key[1:20]), "49,50,51,52,53"} {
			if strings.Contains(string(text), form) {
				t.Errorf("%s has the key", path)
			}
		}
	}
}
