package e2e

import (
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestSurroundings has a host whose LAN is the ingress network's subnet join a cluster that crosses the internet in clear. It is
// told of both, keeps its LAN, and the printed command cures the overlap. Then LANs appear that overlap networks which it is on.
func TestSurroundings(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	public, cloud, client := l.PublicHost("public"), l.CloudHost("cloud"), l.Client("client")
	for _, h := range []*lab.Host{public, cloud} {
		h.Daemon()
		loadImages(t, h)
	}

	// says waits for a command's output to match.
	says := func(h *lab.Host, command, pattern string) {
		t.Helper()
		l.Eventually(patient, func() error {
			var out, errOut string
			if args := strings.Fields(command); args[0] == "minictl" {
				out, errOut, _ = h.Minictl(args[1:]...)
			} else {
				out, errOut, _ = h.Run(t.Context(), args...)
			}
			if !regexp.MustCompile(pattern).MatchString(out + errOut) {
				return errf("%s on %s: want %s:\n%s%s", command, h.Name(), pattern, out, errOut)
			}
			return nil
		})
	}
	answers := func(h *lab.Host, port uint16) {
		t.Helper()
		says(client, "busybox timeout 2 busybox wget -qO- http://"+netip.AddrPortFrom(h.PublicAddr(), port).String(), `It works`)
	}
	const ingressLink = "ip -4 -br address show mc-ingress"

	out, warnings, _ := public.Minictl("cluster", "init", "--encrypt=false", "--default-addr-pool", "172.31.0.0/16")
	wantMatch(t, "init", warnings, `^WARNING: .*not encrypted, and public has an address on the internet.*: minictl cluster update --encrypt\n$`)
	public.MustMinictl("service", "create", "-q", "--name", "far", "--constraint", "node.hostname==public", "-p", "8080:80", "httpd")

	_, warnings, _ = cloud.Minictl(append(joinLine(t, out), "--advertise-addr", cloud.PublicAddr().String())...)
	wantMatch(t, "join", warnings, `^WARNING: .*cloud and public have addresses .*--encrypt\n`+
		`WARNING: network ingress \(172.31.0.0/24\) overlaps 172.31.0.0/24, .*: minictl network rm ingress\n$`)

	public.MustMinictl("service", "create", "-q", "--name", "near", "--constraint", "node.hostname==cloud", "-p", "8081:80", "httpd")
	answers(cloud, 8081)
	says(cloud, ingressLink, `does not exist`)
	public.MustMinictl("service", "create", "-q", "--name", "free", "--replicas", "2", "-p", "8082:80", "httpd")
	wantMatch(t, "replicas that all hosts must reach", public.MustMinictl("service", "ps", "--format", "{{.Node}}", "free"), `^public\npublic\n$`)
	says(public, "minictl cluster status", `(?s)cloud.*minictl network rm ingress`)
	says(public, "minictl doctor", `(?s)cloud stays off the network.*\nType:\n\n +minictl network rm ingress\n.*\n +minictl cluster update --encrypt\n`)

	public.MustMinictl("network", "rm", "ingress")
	answers(cloud, 8080)
	answers(public, 8081)
	says(cloud, ingressLink, ` 172\.31\.1\.\d+/24`)

	// Another program takes the interface down.
	cloud.MustRun("sh", "-c", "ip address flush mc-ingress; ip link set mc-ingress down")
	answers(cloud, 8080)

	// A LAN that comes and goes, also while no daemon runs.
	const plug = "ip link add lan0 type bridge; ip link set lan0 up; ip address add 172.31.1.200/24 dev lan0"
	cloud.MustRun("sh", "-ec", plug)
	says(cloud, ingressLink, `does not exist`)
	answers(cloud, 8081)
	cloud.MustRun("ip", "link", "delete", "lan0")
	answers(public, 8081)

	cloud.StopDaemon()
	cloud.MustRun("sh", "-ec", plug)
	cloud.RestartDaemon()
	says(cloud, ingressLink, `does not exist`)
	answers(cloud, 8081)

	cloud.MustMinictl("network", "create", "--subnet", "192.168.9.0/24", "own")
	cloud.MustRun("ip", "address", "add", "192.168.9.200/24", "dev", "lan0")
	says(cloud, "minictl info", `WARNING: network own \(192.168.9.0/24\) overlaps 192.168.9.0/24.* minictl network rm own\n`)
}

// TestRouterJoins: a host with more routes than fit into a transaction joins an encrypted cluster. Its firewall then refuses its
// gossip, which the log says only a few times.
func TestRouterJoins(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, router := l.PublicHost("host1"), l.PublicHost("router")
	router.MustRun("sh", "-ec", `ip link add peers0 type bridge; ip link set peers0 up; ip route add 10.0.0.0/24 dev peers0
		awk 'BEGIN { for (i = 0; i < 70000; i++) printf "route add 198.%d.%d.%d dev peers0\n", 18 + i / 65536, i / 256 % 256, i % 256 }' | ip -batch -`)
	h1.Daemon()
	router.Daemon("--debug")

	out, atInit, _ := h1.Minictl("cluster", "init", "--encrypt")
	if _, atJoin, code := router.Minictl(joinLine(t, out)...); code != 0 || atInit+atJoin != "" {
		t.Fatalf("exit %d: %s%s", code, atInit, atJoin)
	}

	h1.MustMinictl("network", "create", "-d", "overlay", "ov")
	wantMatch(t, "a subnet beside the router's", h1.MustMinictl("network", "inspect", "-f", "{{(index .IPAM.Config 0).Subnet}}", "ov"), `^10\.0\.1\.0/24`)

	before := len(router.Running().Output())
	router.MustRun("nft", "table inet wall { chain out { type filter hook output priority 0; udp dport 7946 drop; }; }")

	var log string
	l.Eventually(patient, func() error {
		if log = router.Running().Output()[before:]; strings.Count(log, "operation not permitted") < 20 {
			return errf("gossip is not refused:\n%s", log)
		}
		return nil
	})
	if n := strings.Count(log, "WARN"); n == 0 || n > 8 {
		t.Errorf("%d warnings:\n%s", n, log)
	}
}
