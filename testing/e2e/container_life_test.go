package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestReplicaIsOneContainer follows a replica with a secret on a worker, which can write nothing but its tasks' statuses.
func TestReplicaIsOneContainer(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	p := newAppFolder(t, "shop")
	p.write("password", "tulip")
	p.write("compose.yaml", `
services:
  db:
    image: busybox
    command: sh -c '[ "$$V" != bad ] && echo >> /starts && echo $$(cat /run/secrets/password) $$(wc -l < /starts) && exec httpd -f'
    environment: [V]
    init: true
    secrets: [password]
    volumes: ["data:/data"]
    healthcheck: {test: "pidof httpd", interval: 1m, start_period: 1m, start_interval: 100ms}
    deploy:
      restart_policy: {delay: 10ms}
      update_config: {monitor: 100ms}
      rollback_config: {monitor: 100ms}
      placement: {constraints: [node.role==worker]}
volumes: {data: {}}
secrets: {password: {file: password}}
`)
	p.run(manager, 0, "V=1 minictl deploy")
	id := strings.TrimSpace(worker.MustMinictl("ps", "-q"))

	starts := 1
	wantStart := func(restartCount int) {
		t.Helper()
		starts++
		awaitPrinted(l, worker, "logs "+id, fmt.Sprintf(`^(tulip \d+\n){%d}tulip %d\n$`, starts-1, starts))
		awaitPrinted(l, manager, "service ls", " 1/1 ")
		state := worker.MustMinictl("inspect", "-f", "{{.State.Status}} {{.RestartCount}}", id)
		wantMatch(t, "the container", state, fmt.Sprintf("^running %d\n$", restartCount))
	}
	stop := func() {
		t.Helper()
		worker.MustMinictl("stop", id)
		awaitPrinted(l, manager, "service ps --no-trunc shop_db", "Shutdown .*stopped by a command")
	}

	t.Log("a crash, and commands for the container")
	worker.MustMinictl("exec", "-d", id, "killall", "httpd")
	wantStart(1)
	worker.MustMinictl("restart", id)
	wantStart(0)
	stop()
	worker.MustMinictl("start", id)
	wantStart(0)

	t.Log("commands for the service")
	stop()
	p.run(manager, 0, "minictl compose start")
	wantStart(0)
	stop()
	p.run(manager, 0, "V=1 minictl deploy")
	wantStart(0)

	t.Log("a power cut")
	worker.Halt()
	worker.Boot()
	worker.Daemon()
	wantStart(0)

	t.Log("a rollback returns to the container, and an update removes it")
	p.run(manager, 1, "V=bad minictl deploy")
	wantStart(0)
	p.run(manager, 0, "V=2 minictl deploy")
	awaitPrinted(l, worker, "ps -aq", `^\w+\n$`)
	wantMatch(t, "the service's log", p.run(manager, 0, "minictl compose logs --no-log-prefix"), `^(tulip \d\n){8}tulip 1\n$`)
}

// TestHealthDecidesTraffic has an application whose health check fails on demand, as if it asked a database.
func TestHealthDecidesTraffic(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: sh -c 'echo $$MINICTL_REPLICA > index.html; exec httpd -f'
    init: true
    restart: always
    ports: ["8080:80"]
    healthcheck: {test: "test ! -e /sick || ! echo no database", interval: 200ms, retries: 1, start_period: 1m}
    deploy: {replicas: 2}
`)
	p.run(h, 0, "minictl deploy")
	containers := p.run(h, 0, "minictl compose ps -q")
	const answers = "echo $(for i in $(seq 20); do curl -s 127.0.0.1:8080 || echo failed; done | sort -u)"

	p.run(h, 0, "minictl compose exec --index 1 web touch /sick")
	p.awaitMatch(l, h, answers, "^2\n$")
	p.run(h, 0, "minictl compose exec --index 2 web touch /sick")
	awaitPrinted(l, h, "service ls", " 0/2 ")
	p.awaitMatch(l, h, answers, "^1 2\n$")
	wantMatch(t, "the log", p.run(h, 0, "minictl compose logs web"), "the health check failed: no database")

	p.run(h, 0, "minictl compose exec --index 1 web rm /sick")
	p.awaitMatch(l, h, answers, "^1\n$")
	const restartCounts = "echo $(minictl inspect -f '{{.RestartCount}}' $(minictl compose ps -q))"
	wantMatch(t, "the restarts so far", p.run(h, 0, restartCounts), "^0 0\n$")

	t.Log("a shorter time restarts the replica that is still unhealthy")
	p.run(h, 0, "minictl service update -d --label-add io.minictl.restart-unhealthy=0 shop_web")
	p.awaitMatch(l, h, restartCounts, "^0 1\n$")
	p.awaitMatch(l, h, "minictl compose exec --index 2 web rm /sick; minictl service ls", " 2/2 ")
	wantMatch(t, "the containers", p.run(h, 0, "minictl compose ps -q"), "^"+containers+"$")
}

// TestRestartOfASwarmReplica restarts a container whose secret is in memory only while its task runs.
func TestRestartOfASwarmReplica(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	sh(h, "echo tulip >/run/password")
	h.MustMinictl("secret", "create", "password", "/run/password")
	h.MustMinictl("service", "create", "--name", "web", "--secret", "password", "--init", "--restart-delay", "10ms",
		"--update-monitor", "100ms", "busybox", "sh", "-c", "cat /run/secrets/password; exec sleep 1d")
	id := strings.TrimSpace(h.MustMinictl("ps", "-q"))

	h.MustMinictl("restart", id)
	awaitPrinted(l, h, "logs "+id, "^tulip\ntulip\n$")
	awaitPrinted(l, h, "service ls", " 1/1 ")
	wantMatch(t, "the containers", h.MustMinictl("ps", "-aq"), "^"+id+"\n$")

	h.MustMinictl("stop", id)
	awaitPrinted(l, h, "service ps web", "(?s)Running.*Failed")
	fails(t, h, 1, "a new one has taken its place", "start", id)
	fails(t, h, 1, "a new one has taken its place", "restart", id)

	h.MustMinictl("rm", "-f", strings.TrimSpace(h.MustMinictl("ps", "-q")))
	awaitPrinted(l, h, "service ps --no-trunc web", "(?s)Running.*the container was removed")
}
