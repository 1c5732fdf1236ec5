package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// peersStack has a program that finds its peers and never listens, beside a database without replicas.
const peersStack = `
services:
  db: {image: busybox, networks: [default], deploy: {replicas: 0}}
  peer:
    image: busybox
    init: true
    networks: [default, shared]
    command: [sh, -c, 'until [ $$(nslookup -type=a tasks.peer. | grep -c ^Name) = 2 ]; do sleep 0.1; done; echo found; exec sleep 999']
    deploy:
      mode: global
      update_config: {monitor: 1h}
      placement: {constraints: [engine.labels.disk==ssd]}
networks: {shared: {}}
`

// TestNamesBeforeReadiness follows a stack whose replicas are never ready, up to its removal with a host down.
func TestNamesBeforeReadiness(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1", "--label", "disk=ssd"), start(t, l, "host2", "--label", "disk=ssd")
	join(t, h1, h2)
	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	if _, said, code := h1.RunInput(t.Context(), peersStack, program, "stack", "deploy", "-c", "-", "z"); code != 0 {
		t.Fatal(said)
	}

	logs := h1.Start(program, "service", "logs", "-f", "z_peer")
	h1.MustMinictl("service", "create", "-d", "--name", "a_db", "--network", "name=z_shared,alias=db", "--init", "busybox", "httpd", "-f")
	l.Eventually(soon, func() error {
		if strings.Count(logs.Output(), "found") != 2 {
			return errf("the peers say %q\n%s", logs.Output(), h1.MustMinictl("service", "ps", "--no-trunc", "z_peer"))
		}
		return nil
	})

	peer := strings.TrimSpace(h1.MustMinictl("ps", "-q", "-f", "name=z_peer"))
	l.Eventually(soon, func() error {
		if _, said, code := h1.Minictl("exec", peer, "nc", "a_db", "80"); code != 0 {
			return errf("the other database: %s", said)
		}
		return nil
	})

	services := func(format string) string {
		return strings.TrimSpace(h1.MustMinictl("network", "inspect", "-v", "-f", format, "z_default"))
	}
	wantMatch(t, "the network's services", services("{{range $name, $s := .Services}}{{$name}}={{len $s.Tasks}} {{end}}"), `^z_db=0 z_peer=2$`)
	fails(t, h1, 1, regexp.QuoteMeta(services("{{.Services.z_db.VIP}}"))+`\): Connection refused`, "exec", peer, "nc", "db", "80")

	h2.Halt()
	h1.MustMinictl("service", "rm", "a_db")
	h1.MustMinictl("stack", "rm", "z")
	wantMatch(t, "the stack's networks", h1.MustMinictl("network", "ls", "-q", "-f", "name=z_"), `^$`)
}

// redisProject has a server that says its project's name, on the network data.
const redisProject = `
services:
  redis:
    image: busybox
    init: true
    networks: [default, data]
    command: [sh, -c, 'echo $COMPOSE_PROJECT_NAME >/tmp/index.html; exec httpd -f -p 6379 -h /tmp']
networks: {data: {external: true}}
`

// TestNameStaysWithItsFirstProject deploys a second redis on a shared network. A client on a worker goes on reaching the first.
func TestNameStaysWithItsFirstProject(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	initCluster(manager)
	joinWorker(t, manager, worker)
	manager.MustMinictl("network", "create", "-d", "overlay", "data")
	worker.MustMinictl("run", "-d", "--name", "client", "--network", "data", "--init", "busybox", "sleep", "6000")

	shared, acme := newAppFolder(t, "shared"), newAppFolder(t, "acme")
	for _, project := range []*appFolder{shared, acme} {
		project.write("compose.yaml", redisProject)
	}
	shared.run(manager, 0, "minictl deploy")
	plan := acme.run(manager, 0, "minictl deploy")
	wantMatch(t, "the newcomer's plan", plan, `on the network data, redis still means shared_redis .* acme_redis`)

	ask := func(name string) string {
		script := "for i in $(seq 20); do wget -qO- " + name + ":6379 || echo none; done | sort -u"
		return worker.MustMinictl("exec", "client", "sh", "-c", script)
	}
	wantMatch(t, "the short name", ask("redis"), `^shared\n$`)
	wantMatch(t, "its replicas", ask("tasks.redis"), `^shared\n$`)
	wantMatch(t, "the newcomer's full name", ask("acme_redis"), `^acme\n$`)
	wantMatch(t, "the newcomer's own", acme.run(manager, 0, "minictl compose run --rm redis wget -qO- redis.data:6379"), `(?m)^acme\r?$`)
	wantMatch(t, "doctor", manager.MustMinictl("doctor", "client", "redis:6379"),
		`(?s)the name redis +ok\W+shared_redis, which comes first on data; not acme_redis.*Nothing is wrong`)

	shared.run(manager, 0, "minictl compose stop")
	wantMatch(t, "while the first is stopped", ask("redis"), `^none\n$`)

	shared.run(manager, 0, "minictl compose down")
	l.Eventually(soon, func() error {
		if got := ask("redis"); got != "acme\n" {
			return errf("after the first has gone, redis says %q", got)
		}
		return nil
	})
}
