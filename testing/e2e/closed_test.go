package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestClosedNetwork closes an overlay under a worker's container: that is cut off, others are refused, and tasks still serve.
func TestClosedNetwork(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	manager.MustMinictl("network", "create", "-d", "overlay", "ov")
	manager.MustMinictl("run", "-d", "--name", "client", "--network", "ov", "busybox", "sleep", "600")
	worker.MustMinictl("run", "-d", "--name", "own", "--network", "ov", "busybox", "sleep", "600")
	ping := []string{"exec", "client", "ping", "-c1", "-W5", "own"}
	manager.MustMinictl(ping...)

	_, warning, _ := manager.Minictl("network", "update", "--workers=false", "ov")
	wantMatch(t, "update", warning, `^WARNING: own on host2 keeps running, but is cut off`)
	awaitBarred(l, manager, true)
	if out := manager.MustMinictl("network", "inspect", "-f", "{{range .Containers}}{{.Name}} {{end}}", "ov"); out != "client \n" {
		t.Errorf("on the closed network: %s", out)
	}

	_, refusal, code := worker.Minictl("run", "--rm", "--network", "ov", "--label", "com.docker.swarm.task=", "busybox", "true")
	wantMatch(t, "run", itoa(code)+" "+refusal, `^125 .*network ov is closed to workers' own containers`)

	manager.MustMinictl("service", "create", "-q", "--name", "web", "--network", "ov", "--constraint", "node.hostname==host2", "-p", "8080:80",
		"--init", "busybox", "httpd", "-f", "-h", "/etc")
	l.Eventually(soon, func() error { // until it listens
		if _, errOut, code := manager.Minictl("exec", "client", "timeout", "5", "wget", "-qO-", "http://web/hostname"); code != 0 {
			return errf("the worker's task: code %d: %s", code, errOut)
		}
		return nil
	})
	fetch(t, manager, "http://"+manager.Addr().String()+":8080/hostname")
	awaitBarred(l, manager, false)

	manager.MustMinictl("network", "update", "--workers=true", "ov")
	l.Eventually(soon, func() error {
		if _, errOut, code := manager.Minictl(ping...); code != 0 {
			return errf("after opening the network: %s", errOut)
		}
		return nil
	})
}

// TestDeployedNetworkIsClosed has a database on the manager. On the worker, a replica and compose run reach it, but no other container.
func TestDeployedNetworkIsClosed(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  db:
    image: httpd
    healthcheck: {test: wget -qO- 127.0.0.1, interval: 1h, start_period: 10m, start_interval: 100ms}
    deploy: {placement: {constraints: [node.role==manager]}, update_config: {monitor: 100ms}}
  app:
    image: busybox
    container_name: app
    command: sleep 600
    init: true
    networks: [ci]
    deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 100ms}}
  tools:
    image: busybox
    profiles: [tools]
    deploy: {placement: {constraints: [node.role==worker]}}
networks:
  ci: {labels: {io.minictl.workers: "true"}}
`)
	p.run(manager, 0, "minictl deploy")

	fails(t, worker, 125, `network shop_default is closed to workers' own containers`, "run", "--rm", "--network", "shop_default", "busybox", "true")
	worker.MustMinictl("run", "--rm", "--network", "shop_ci", "busybox", "true")
	awaitBarred(l, manager, true)

	wantMatch(t, "compose run", p.run(manager, 0, "minictl compose run --rm tools timeout 20 wget -qO- http://db/"), "It works")
	awaitBarred(l, manager, true) // the grant has gone with the container

	manager.MustMinictl("service", "update", "-q", "--network-add", "shop_default", "shop_app")
	wantMatch(t, "a replica", worker.MustMinictl("exec", "app", "timeout", "20", "wget", "-qO-", "http://db/"), "It works")
}

// awaitBarred waits until a host drops the packets of some worker into a closed network, or of none.
func awaitBarred(l *lab.Lab, h *lab.Host, want bool) {
	l.Eventually(soon, func() error {
		if rules := h.MustRun("nft", "list", "chain", "inet", "minictl", "input"); strings.Contains(rules, "@barred") != want {
			return errf("the worker's packets are dropped: %v\n%s", !want, rules)
		}
		return nil
	})
}
