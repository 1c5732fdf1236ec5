package e2e

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// marker is in every packet of markedPing.
var marker = strings.Repeat("\xa5", 64)

// markedPing is the command of a container that pings until it is interrupted.
func markedPing(to string) []string {
	return []string{"busybox", "ping", "-p", "a5", "-s", "200", "-i", "0.02", to}
}

// awaitPing waits until a container gets an answer from another.
func awaitPing(t *testing.T, l *lab.Lab, h *lab.Host, from, to string) {
	t.Helper()
	l.Eventually(patient, func() error {
		if out, errOut, code := h.Minictl("exec", from, "ping", "-c1", "-W1", "-p", "a5", "-s", "1200", to); code != 0 {
			return errf("%s does not reach %s: %s%s", from, to, out, errOut)
		}
		return nil
	})
}

var pingSeq = regexp.MustCompile(`seq=(\d+) ttl`)

// losesNothing pings from a new container on h during a change, and checks that every ping was answered.
func losesNothing(t *testing.T, l *lab.Lab, h *lab.Host, network, to, what string, change func()) {
	t.Helper()
	h.MustMinictl(append([]string{"run", "-d", "--name", "counter", "--network", network}, markedPing(to)...)...)
	defer h.MustMinictl("rm", "-f", "counter")

	var answered []int
	awaitMore := func() {
		t.Helper()
		first := -1
		l.Eventually(patient, func() error {
			answered = nil
			for _, m := range pingSeq.FindAllStringSubmatch(h.MustMinictl("logs", "counter"), -1) {
				seq, _ := strconv.Atoi(m[1])
				answered = append(answered, seq)
			}
			if first < 0 {
				first = len(answered)
			}
			if len(answered) < first+20 {
				return errf("%s: pings are not answered", what)
			}
			return nil
		})
	}

	awaitMore()
	change()
	awaitMore()

	if last := slices.Max(answered); len(answered) != last+1 {
		var lost []int
		for seq := range last {
			if !slices.Contains(answered, seq) {
				lost = append(lost, seq)
			}
		}
		t.Errorf("%s: %d of %d pings were answered; lost: %v", what, len(answered), last+1, lost)
	}
}

// TestEncryption encrypts a running cluster, and then tries to make it send or accept something in clear.
func TestEncryption(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	worker := start(t, l, "host3")
	joinWorker(t, h1, worker)
	before := worker.Snapshot()

	h1.MustMinictl("network", "create", "-d", "overlay", "-o", "com.docker.network.driver.overlay.vxlanid_list=5000", "ov_net1")
	h1.MustMinictl("run", "-d", "--name", "server", "--network", "ov_net1", "-v", self(t)+":/traffic:ro", "busybox", "/traffic", traffic, "serve", "7000")
	awaitListener(t, l, h1, "server", 7000)
	server := addressOf(h1, "server")

	plain := l.Capture()
	h2.MustMinictl(append([]string{"run", "-d", "--name", "pinger", "--restart", "always", "--network", "ov_net1"}, markedPing(server)...)...)
	h2.MustMinictl("run", "-d", "--name", "stream", "--network", "ov_net1", "-v", self(t)+":/traffic:ro", "busybox", "/traffic", traffic, "stream", server+":7000")
	worker.MustMinictl("run", "-d", "--name", "own", "--network", "ov_net1", "busybox", "sleep", "9999")
	awaitPing(t, l, h2, "pinger", "server")
	if !plain.Contains(marker) || overlayPackets(plain) == 0 || !injects(t, l, h2, h1) {
		t.Fatal("the checks do not see an unencrypted cluster's packets")
	}
	plain.Close()

	if _, errOut, code := h1.Docker("network", "create", "-d", "overlay", "--opt", "encrypted", "db"); code == 0 ||
		!strings.Contains(errOut, "run: minictl cluster update --encrypt") {
		t.Errorf("--opt encrypted in a plain cluster: code %d: %s", code, errOut)
	}

	wantMatch(t, "update", h2.MustMinictl("cluster", "update", "--encrypt"), `^The cluster is encrypted\.`)
	wire := l.Capture()

	h1.MustDocker("network", "create", "-d", "overlay", "--opt", "encrypted", "db")
	awaitPing(t, l, h2, "pinger", "server")
	awaitPing(t, l, worker, "own", "server")
	wantMatch(t, "eth0", h2.MustMinictl("exec", "pinger", "ip", "link", "show", "eth0"), `mtu 1370`)
	h2.MustMinictl("stop", "-t", "200", "stream")
	wantMatch(t, "the connection from before", h2.MustMinictl("inspect", "-f", "{{.State.ExitCode}}", "stream"), `^0`)

	clean := func(when string) {
		t.Helper()
		if wire.Contains(marker) || overlayPackets(wire) > 0 || wire.Count("udp", 7947) == 0 {
			t.Fatalf("on the wire %s: the marker %v, %d packets of VXLAN, %d of WireGuard",
				when, wire.Contains(marker), overlayPackets(wire), wire.Count("udp", 7947))
		}
	}
	clean("after the switch")

	losesNothing(t, l, h2, "ov_net1", server, "a daemon's restart", func() {
		h1.KillDaemon()
		h1.RestartDaemon()
		oneCluster(t, l, h1, h2, worker)
	})

	keys := func() string { return h1.MustRun("grep", `"key"`, "/var/lib/minictl/cluster/cluster.json") }
	was := keys()
	losesNothing(t, l, h2, "ov_net1", server, "new keys", func() { h1.MustMinictl("cluster", "update", "--rotate-keys") })
	for _, key := range lines(was) {
		if strings.Contains(keys(), key) {
			t.Errorf("still in use: %s", key)
		}
	}

	pid := strings.TrimSpace(h2.MustMinictl("inspect", "-f", "{{.State.Pid}}", "pinger"))
	sent := func() int {
		n, _ := strconv.Atoi(strings.TrimSpace(h2.MustRun("awk", "/eth0/ { print $11 }", "/proc/"+pid+"/net/dev")))
		return n
	}

	// With the daemon stopped nothing is repaired, and the pinger keeps sending.
	for _, damage := range []string{
		"ip -n mini_wg link set mini_wg down",
		"ip -n mini_wg link delete mini_wg",
		"ip netns delete mini_wg",
	} {
		h2.StopDaemon()
		h2.MustRun("sh", "-ec", "nft flush ruleset; "+damage)
		first := sent()
		l.Eventually(soon, func() error {
			if sent() < first+20 {
				return errf("after %q the pinger sends nothing", damage)
			}
			return nil
		})

		h2.RestartDaemon()
		awaitPing(t, l, h2, "pinger", "server")
		clean("after " + damage)
	}

	h2.MustRun("ip", "-n", "mini_wg", "link", "delete", "mini_wg")
	awaitPing(t, l, h2, "pinger", "server")

	h2.Halt()
	h2.Boot()
	h2.Daemon()
	awaitPing(t, l, h2, "pinger", "server")

	clean("after a boot")
	wire.Close()

	h1.StopDaemon()
	h1.MustRun("nft", "flush", "ruleset")
	if injects(t, l, h2, h1) {
		t.Error("a member's plain VXLAN is accepted")
	}
	h1.RestartDaemon()
	oneCluster(t, l, h1, h2, worker)

	// A path that leaves less than IPv6 needs.
	h1.MustDocker("network", "create", "-d", "overlay", "--ipv6", "six")
	h1.MustMinictl("network", "connect", "--alias", "server6", "six", "server")
	h2.MustMinictl("network", "connect", "six", "pinger")
	h1.MustMinictl("cluster", "update", "--data-path-mtu", "1380")
	for h, name := range map[*lab.Host]string{h1: "server", h2: "pinger"} {
		l.Eventually(soon, func() error {
			if links := h.MustMinictl("exec", name, "ip", "link"); !strings.Contains(links, "mtu 1250") || !strings.Contains(links, "mtu 1280") {
				return errf("the links of %s: %s", name, links)
			}
			return nil
		})
	}
	h2.MustMinictl("exec", "pinger", "ping", "-6", "-c1", "-s", "1232", "server6")

	h1.MustMinictl("network", "update", "--workers=false", "ov_net1")
	l.Eventually(soon, func() error {
		if rules := h1.MustRun("ip", "netns", "exec", "mini_wg", "nft", "list", "ruleset"); !strings.Contains(rules, "@barred") {
			return errf("a closed network takes the worker's packets: %s", rules)
		}
		return nil
	})

	// The worker's own containers are cut off already, so its kernel asks.
	address := regexp.MustCompile(`248\.\d+\.\d+\.\d+`).FindString(h1.MustRun("ip", "-n", "mini_wg", "addr"))
	ping := []string{"ip", "netns", "exec", "mini_wg", "busybox", "ping", "-c1", address}
	worker.MustRun(append(ping, "-W30")...)
	h1.MustMinictl("node", "rm", "--force", "host3")
	l.Eventually(soon, func() error {
		if _, _, code := worker.Run(t.Context(), append(ping, "-W2")...); code == 0 {
			return errf("a removed host still has its tunnel")
		}
		return nil
	})

	worker.MustMinictl("cluster", "leave", "--force")
	if left := lab.Diff(before, worker.Snapshot()); strings.Contains(left, "mini_wg") || strings.Contains(left, "wireguard") {
		t.Errorf("after leaving:\n%s", left)
	}
}

// overlayPackets counts the VXLAN packets of containers' networks. It leaves out doctor's probes, which hold only a random token:
// a background check that began before the switch to encryption ends in clear.
func overlayPackets(wire *lab.Capture) (n int) {
	probeHeader := []byte{8, 0, 0, 0, 0, 0, 255, 0} // no network has the VNI 255
	for _, p := range wire.Packets() {
		if p.Proto == "udp" && p.To.Port() == 4789 && !bytes.HasPrefix(p.Datagram, probeHeader) {
			n++
		}
	}
	return n
}

// injects sends plain VXLAN from one host to another, and reports whether any of it arrives. It needs no daemon.
func injects(t *testing.T, l *lab.Lab, from, to *lab.Host) bool {
	t.Helper()
	packet := binary.BigEndian.AppendUint32([]byte{8, 0, 0, 0}, 5000<<8)
	packet = slices.Concat(packet, []byte{2, 0, 0, 0, 0, 0x99}, []byte{2, 0, 0, 0, 0, 0x98}, []byte{0x88, 0xb5}, make([]byte, 46))

	conn, err := from.Dial(t.Context(), "udp", to.Addr().String()+":4789")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	// Each packet ends either on the overlay's bridge, which learns its source, or in a refusal by the kernel.
	arrived := false
	l.Eventually(soon, func() error {
		if _, err := conn.Write(packet); errors.Is(err, syscall.ECONNREFUSED) {
			return nil
		}
		if arrived = strings.Contains(to.MustRun("sh", "-c", "for n in /run/netns/1-*; do bridge -n ${n##*/} fdb; done"), "02:00:00:00:00:98"); arrived {
			return nil
		}
		return fmt.Errorf("neither taken nor refused by %s", to.Name())
	})

	return arrived
}
