package e2e

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// ownAddressStack has a server that answers with its own address. The verbs are its version, its order and its further keys.
const ownAddressStack = `
services:
  web:
    image: busybox
    init: true
    restart: always
    command: [sh, -c, 'echo $$(hostname -i) %s > /index.html; exec httpd -f -h /']
    deploy: {update_config: {order: %s, monitor: 1s}, placement: {constraints: [node.hostname!=host1]}}
    %s
networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24}]}}}
`

// webClient is a container on the network shop_default.
type webClient struct{ h *lab.Host }

func newWebClient(h *lab.Host) webClient {
	h.MustMinictl("run", "-d", "--init", "--name", "client", "--network", "shop_default", "busybox", "sleep", "999")
	return webClient{h}
}

func (c webClient) resolve() string {
	return strings.TrimSpace(c.h.MustMinictl("exec", "client", "sh", "-c", "nslookup -type=a web. | tail -n +3 | awk '/^Address/ {print $NF}'"))
}

// wantAnswer fails unless the name web has an address, and the server says that it has the same.
func (c webClient) wantAnswer(address, version string) error {
	out, errOut, _ := c.h.Minictl("exec", "client", "timeout", "2", "wget", "-qO-", "http://web")
	if resolved := c.resolve(); resolved != address || out != address+" "+version+"\n" {
		return errf("web is %s and answers %q %s, want %s %s", resolved, out, errOut, address, version)
	}
	return nil
}

// TestReplicaHasItsNamesAddress follows a replica without a volume through updates, a change of order, and its host's death.
func TestReplicaHasItsNamesAddress(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	initCluster(h1)
	joinWorker(t, h1, h2)
	p := newAppFolder(t, "shop")
	deploy := func(version, order string) {
		t.Helper()
		p.write("compose.yaml", fmt.Sprintf(ownAddressStack, version, order, ""))
		p.run(h1, 0, "minictl deploy")
	}

	deploy("v1", "stop-first")
	client := newWebClient(h1)
	address := client.resolve()
	wantAnswer := func(version string) {
		t.Helper()
		if err := client.wantAnswer(address, version); err != nil {
			t.Fatal(err)
		}
	}
	wantAnswer("v1")
	h1.MustMinictl("service", "scale", "shop_web=2")
	h1.MustMinictl("service", "scale", "shop_web=1")
	wantAnswer("v1")

	h1.MustMinictl("run", "-d", "--init", "--name", "asker", "--network", "shop_default", "busybox", "sh", "-c",
		"while :; do timeout 5 wget -qO- http://web || echo lost; sleep 0.02; done")
	deploy("v2", "start-first")
	h1.MustMinictl("stop", "asker")
	if out := h1.MustMinictl("logs", "asker"); strings.Contains(out, "lost") || !strings.Contains(out, "v2") {
		t.Errorf("an update that starts first has lost %d of %d requests", strings.Count(out, "lost"), strings.Count(out, "\n"))
	}

	deploy("v3", "stop-first")
	wantAnswer("v3")
	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v4; exit 1; echo", "stop-first", ""))
	p.run(h1, 1, "minictl deploy")
	wantAnswer("v3")

	h3 := start(t, l, "host3")
	joinWorker(t, h1, h3)
	h2.Halt()
	l.Eventually(patient, func() error { return client.wantAnswer(address, "v3") })
}

// TestNamesAddressMoves drains the replica's host, cuts the next one off until it is replaced, and then updates it without its daemon.
func TestNamesAddressMoves(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	initCluster(h1)
	joinWorker(t, h1, h2)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v1", "stop-first", ""))
	p.run(h1, 0, "minictl deploy")
	client := newWebClient(h1)
	address := client.resolve()
	joinWorker(t, h1, h3)
	awaitOnlyOn := func(h, other *lab.Host) {
		t.Helper()
		l.Eventually(patient, func() error {
			if h.MustMinictl("ps", "-q") == "" || other.MustMinictl("ps", "-q") != "" {
				return errf("the replica does not run only on %s", h.Name())
			}
			return client.wantAnswer(address, "v1")
		})
	}

	h1.MustMinictl("node", "update", "--availability", "drain", "host2")
	awaitOnlyOn(h3, h2)
	h1.MustMinictl("node", "update", "--availability", "active", "host2")

	l.Isolate(h3)
	l.Eventually(patient, func() error { return client.wantAnswer(address, "v1") })
	l.HealAll()
	awaitOnlyOn(h2, h3)

	// The old container runs on with the address, so its successor needs another.
	h2.KillDaemon()
	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v2", "stop-first", ""))
	p.run(h1, 0, "minictl deploy")
	h2.RestartDaemon()
	l.Eventually(patient, func() error {
		if h2.MustMinictl("ps", "-q") != "" {
			return errf("the old container still runs")
		}
		return nil
	})
	wantMatch(t, "the successor", client.resolve()+" "+h1.MustMinictl("exec", "client", "wget", "-qO-", "http://web"), "^"+address+" .* v2")
}

// TestFixingTheNamesAddress sets ipv4_address to the virtual IP that a service's name has, first in a release that fails.
func TestFixingTheNamesAddress(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h1, _ := pair(t, lab.New(t))
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v1", "start-first", ""))
	p.run(h1, 0, "minictl deploy")
	client := newWebClient(h1)
	address := client.resolve()
	fixed := "networks: {default: {ipv4_address: " + address + "}}"

	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v2; exit 1; echo", "start-first", fixed))
	wantMatch(t, "the bad release", p.run(h1, 1, "minictl deploy"), `exit`)
	wantMatch(t, "after the rollback", client.resolve()+" "+h1.MustMinictl("exec", "client", "wget", "-qO-", "http://web"), "^"+address+" .* v1")

	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v3", "start-first", fixed))
	p.run(h1, 0, "minictl deploy")
	if err := client.wantAnswer(address, "v3"); err != nil {
		t.Error(err)
	}
}

// upgradeOwnAddress keeps the address of a replica's name, which the replica itself has after its next update.
func upgradeOwnAddress(t *testing.T) {
	w := newReleases(t)
	h1, h2 := start(t, w.l, "host1"), start(t, w.l, "host2")
	w.hosts = []*lab.Host{h1, h2}
	if !strings.Contains(h1.MustMinictl("cluster", "update", "--help"), "fast-path") { // both came with 0.3.0
		t.Log("the older release keeps no addresses")
		return
	}
	initCluster(h1)
	joinWorker(t, h1, h2)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v1", "stop-first", ""))
	p.run(h1, 0, w.old+" deploy")
	client := newWebClient(h1)
	ask := func() string {
		return client.resolve() + " " + h1.MustMinictl("exec", "client", "wget", "-qO-", "http://web")
	}
	before := ask()
	ownAddress := strings.Fields(before)[1]

	w.switchByHand()
	p.run(h1, 0, "minictl deploy")
	if after := ask(); after != before {
		t.Errorf("the upgrade has changed the name's address and the answer from %q to %q", before, after)
	}

	p.write("compose.yaml", fmt.Sprintf(ownAddressStack, "v2", "stop-first", ""))
	p.run(h1, 0, "minictl deploy")
	if err := client.wantAnswer(ownAddress, "v2"); err != nil {
		t.Error(err)
	}
}

// sentinelStack has three sentinels without volumes. The verbs are their version and their order.
const sentinelStack = `
x-redis: &redis {image: redis-server, init: true, restart: always, tmpfs: [/data]}
x-sentinel: &sentinel
  <<: *redis
  environment: {VERSION: %s}
  depends_on: [main, standby]
  deploy: {update_config: {order: %s, monitor: 1s}}
  command:
    - sh
    - -c
    - |
      for line in 'resolve-hostnames yes' 'monitor main main 6379 2' 'down-after-milliseconds main 3000' 'failover-timeout main 5000'; do
        echo sentinel $$line
      done > sentinel.conf
      exec redis-server sentinel.conf --sentinel
services:
  main: {<<: *redis, command: redis-server --protected-mode no}
  standby: {<<: *redis, command: redis-server --protected-mode no --replicaof main 6379, deploy: {update_config: {order: stop-first}}}
  s1: *sentinel
  s2: *sentinel
  s3: *sentinel
`

// TestSentinelAfterAnUpdate replaces all sentinels twice, and then stops the master. The first update also sets their order.
func TestSentinelAfterAnUpdate(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	for _, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("load", "-i", filepath.Join(imageDir(t), "servers", "redis-server.tar"))
	}
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", fmt.Sprintf(sentinelStack, "v1", "start-first"))
	p.run(h1, 0, "minictl deploy")
	newWebClient(h1)

	await := func(sentinel, command, want string) {
		t.Helper()
		l.Eventually(patient, func() error {
			out, _, _ := h1.Minictl("exec", "client", "sh", "-c", "(echo "+command+"; sleep 0.3) | timeout 3 nc "+sentinel+" 26379")
			if !strings.Contains(out, want) {
				return errf("%s answers %s with %q, want %q", sentinel, command, out, want)
			}
			return nil
		})
	}
	awaitAll := func() {
		t.Helper()
		for _, sentinel := range []string{"s1", "s2", "s3"} {
			await(sentinel, "info sentinel", "slaves=1,sentinels=3")
			await(sentinel, "sentinel ckquorum main", "OK 3 usable")
		}
	}
	awaitAll()
	for _, version := range []string{"v2", "v3"} {
		p.write("compose.yaml", fmt.Sprintf(sentinelStack, version, "stop-first"))
		p.run(h1, 0, "minictl deploy")
		awaitAll()
	}

	standby := h1.MustMinictl("exec", "client", "sh", "-c", "nslookup -type=a standby. | tail -n +3 | awk '/^Address/ {print $NF}'")
	h1.MustMinictl("service", "scale", "shop_main=0")
	await("s1", "sentinel get-master-addr-by-name main", netip.MustParseAddr(strings.TrimSpace(standby)).String()+"\r")
}
