package e2e

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// identityServer is a service that answers /cgi-bin/from with the address that the client seems to have.
const identityServer = `
x-server: &server
  image: busybox
  init: true
  stop_grace_period: 1s
  environment: [V]
  deploy: {update_config: {monitor: 100ms}}
  command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin && cd /www
      printf '#!/bin/sh\necho; echo $$REMOTE_ADDR' >cgi-bin/from && chmod +x cgi-bin/from
      [ "$$V" != bad ] && exec httpd -f -p 0.0.0.0:80
`

// addressesOf is a shell function that prints the addresses of a name.
const addressesOf = `a() { nslookup -type=a $1. | awk '/^Name/ {n=1} n && /^Address/ {print $2}' | xargs; }; `

// inReplica runs a script in the first replica of a service.
func inReplica(p *appFolder, h *lab.Host, service, script string) string {
	p.write("script", addressesOf+script)
	return strings.TrimSpace(p.run(h, 0, "minictl compose exec -T "+service+" sh <script"))
}

func TestNamesOutlastUpdates(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, h1, h2)
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "front")

	p := newAppFolder(t, "p")
	p.write("compose.yaml", identityServer+`
services:
  web: {<<: *server, hostname: www, links: ["named:linked"], deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host1]}}}
  named: {<<: *server, container_name: chosen}
  db: {<<: *server, volumes: ["data:/data"], deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host2]}}}
  n: {<<: *server, environment: [], deploy: {replicas: 2}}
volumes: {data: {}}
networks: {default: {name: front, external: true}}
`)
	in := func(service, script string) string { return inReplica(p, h1, service, script) }
	exactly := func(words ...string) string { return "^" + regexp.QuoteMeta(strings.Join(words, " ")) + "$" }

	p.run(h1, 0, "V=1 minictl deploy")
	web, named, db := in("n", "a web"), in("n", "a named"), in("n", "a db")
	wantMatch(t, "the addresses", web+" "+named+" "+db, `^[\d.]+ [\d.]+ [\d.]+$`)
	wantSame := func(when string) {
		t.Helper()
		const sources = `echo $(for s in $peers; do wget -qO- $s/cgi-bin/from; done)`
		wantMatch(t, "names "+when, in("db", "echo $(a web; a www; a p-web-1; a named; a chosen; hostname -i)"), exactly(web, web, web, named, named, db))
		wantMatch(t, "web's source "+when, in("web", "peers='db p-n-1 p-n-2'; "+sources), exactly(web, web, web))
		wantMatch(t, "db's source "+when, in("db", "peers=web; "+sources), exactly(db))
		wantMatch(t, "reverse names "+when, in("n", "nslookup "+web+"; nslookup "+db), `(?s)p-web-1\.front.*p-db-1\.front`)
	}
	wantSame("at first")
	h1.MustMinictl("doctor", "p_web", "p_db")
	h1.MustMinictl("doctor", "p_db", "p_web")

	first, second := in("n", "hostname -i"), in("--index 2 n", "hostname -i")
	wantMatch(t, "a replica's view", in("--index 2 n", "echo $MINICTL_REPLICA $(a p-n-1; a p-n-2; a n)"), exactly("2", first, second, second, first))

	oldReplica := in("web", "hostname -i")
	p.run(h1, 0, "V=2 minictl deploy")
	wantSame("after an update")

	p.run(h1, 0, "minictl compose stop named db")
	wantMatch(t, "stopped services", in("web", "echo $(a linked; a db)"), exactly(named, db))
	wantMatch(t, "a stopped database", in("web", "nc db 80 2>&1 </dev/null; true"), "Connection refused")
	fails(t, h1, 125, "is kept for the replica p_db.1", "run", "--network", "front", "--ip", db, "busybox", "true")

	p.run(h1, 0, "minictl compose down")
	h1.MustMinictl("run", "-d", "--init", "--name", "other", "--network", "front", "busybox", "sleep", "inf")
	if got := strings.TrimSpace(h1.MustMinictl("exec", "other", "hostname", "-i")); slices.Contains([]string{web, named, db, first, second, oldReplica}, got) {
		t.Errorf("a new container has got %s", got)
	}
	p.run(h1, 0, "V=3 minictl deploy")
	wantSame("after the project's return")
}

func TestKeptConnections(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	hosts := three(t, l)
	h1, h2, h3 := hosts[0], hosts[1], hosts[2]
	h1.MustMinictl("cluster", "update", "--failover-delay", "1h")
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "shop")

	server := []string{"--init", "--network", "shop", "busybox", "nc", "-ll", "-p", "80", "-e", "sh", "-c", "echo hello $(hostname -i); cat"}
	h2.MustMinictl(append([]string{"run", "-d", "--name", "plain"}, server...)...)
	h1.MustMinictl(append(strings.Fields("service create -q --name db --stop-grace-period 1s --mount src=data,dst=/data --constraint node.hostname==host2"), server...)...)
	h1.MustMinictl("service", "update", "-d", "--constraint-rm", "node.hostname==host2", "db")
	h1.MustMinictl("volume", "copy", "data", "host3")
	awaitListener(t, l, h2, "plain", 80)

	// The subscribers send nothing, so only their host can tell them.
	for _, name := range []string{"plain", "db"} {
		h1.MustMinictl("run", "-d", "--init", "--name", "of-"+name, "--network", "shop", "busybox", "sh", "-c",
			"mkfifo /idle; while :; do nc "+name+" 80 <>/idle 2>/dev/null; echo ended; sleep 1; done")
		awaitPrinted(l, h1, "logs of-"+name, `^hello`)
	}
	greeting := regexp.QuoteMeta(h1.MustMinictl("logs", "of-db"))

	h1.RestartDaemon()
	l.Eventually(patient, func() error { return nodeIs(h1, h2, "Ready") })
	l.Unplug(h2)
	l.Eventually(patient, func() error { return nodeIs(h1, h2, "Down") })
	l.Plug(h2)
	l.Eventually(patient, func() error { return nodeIs(h1, h2, "Ready") })
	h1.MustMinictl("cluster", "update", "--failover-delay", "2s")
	wantMatch(t, "after a restart and a short cut", h1.MustMinictl("logs", "of-db"), "^"+greeting+"$")

	l.Unplug(h2)
	awaitPrinted(l, h1, "logs of-plain", "ended")
	awaitPrinted(l, h1, "service ps --no-trunc db", "minictl node evacuate host")
	h1.MustMinictl("volume", "restore", "data", "--from", "host3", "--force")
	awaitPrinted(l, h1, "logs of-db", "ended\n"+greeting+"$") // the replica has kept its address

	restored := h1.MustMinictl("logs", "of-db")
	l.Plug(h2)
	awaitPrinted(l, h2, "ps -q -f name=^db.1", "^$")
	wantMatch(t, "after the host's return", h1.MustMinictl("logs", "of-db"), "^"+regexp.QuoteMeta(restored)+"$")

	h3.MustMinictl("volume", "move", "data", "host1")
	awaitPrinted(l, h1, "logs of-db", "^"+regexp.QuoteMeta(restored)+"(ended\n)+"+greeting)
}

// TestCutOffDatabase cuts the host of a database that nothing can replace for longer than the failover delay, first with its daemon
// and then without. The client's connection lasts until that host reboots.
func TestCutOffDatabase(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("cluster", "update", "--failover-delay", "2s")
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "shop")

	p := newAppFolder(t, "p")
	p.write("compose.yaml", `
services:
  db:
    image: busybox
    init: true
    restart: always
    command: nc -ll -p 80 -e sh -c "echo hello; cat"
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host2]}}
volumes: {data: {}}
networks: {default: {name: shop, external: true}}
`)
	p.run(h1, 0, "minictl deploy")

	run := func(h *lab.Host, name, script string) {
		h.MustMinictl("run", "-d", "--init", "--name", name, "--network", "shop", "busybox", "sh", "-c", script)
	}
	run(h1, "client", "mkfifo /in; while :; do nc db 80 <>/in 2>/dev/null; echo ended; sleep 1; done")
	awaitPrinted(l, h1, "logs client", "^hello\n$")
	say := func(word string) { h1.MustMinictl("exec", "client", "sh", "-c", "echo "+word+" >/in") }

	// The ends of a connection between plain containers show when each host has given the other up.
	run(h2, "far", "nc -l -p 80 -e sh -c 'echo hello; cat'; echo ended; sleep inf")
	awaitListener(t, l, h2, "far", 80)
	run(h1, "near", "mkfifo /idle; nc far 80 <>/idle; echo ended; sleep inf")
	awaitPrinted(l, h1, "logs near", "hello")

	l.Unplug(h2)
	awaitPrinted(l, h1, "logs near", "ended")
	awaitPrinted(l, h2, "logs far", "ended")
	say("commit")
	l.Plug(h2)
	awaitPrinted(l, h1, "logs client", "commit|ended")
	wantMatch(t, "after a long cut", h1.MustMinictl("logs", "client"), "^hello\ncommit\n$")

	l.Eventually(patient, func() error { return nodeIs(h1, h2, "Ready") })
	h2.StopDaemon()
	awaitPrinted(l, h1, "cluster status", "names stay while the host answers")
	l.Unplug(h2)
	awaitPrinted(l, h1, "cluster status", "names are hidden until it returns")
	l.Plug(h2)
	l.Eventually(soon, func() error {
		if out, errOut, _ := h1.Minictl("exec", "client", "sh", "-c", "nc -w 1 db 80 </dev/null"); out != "hello\n" {
			return errf("a new connection gets %q: %s", out, errOut)
		}
		return nil
	})
	say("again")
	awaitPrinted(l, h1, "logs client", "again|ended")
	wantMatch(t, "after a cut without the daemon", h1.MustMinictl("logs", "client"), "^hello\ncommit\nagain\n$")

	h2.Halt()
	h2.Boot()
	h2.RestartDaemon()
	awaitPrinted(l, h1, "logs client", "again\n(ended\n)+hello\n$")
}

// TestSuccessorAtTheSameAddress restarts a server at its address during a partition. The server's FIN is lost, so only the
// subscriber's host can end the connection, whatever the hosts' clocks say.
func TestSuccessorAtTheSameAddress(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for _, path := range []string{"plain", "fast", "encrypted"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			l := breakable(t)
			h1, h2 := start(t, l, "host1"), start(t, l, "host2")
			h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0", fmt.Sprint("--encrypt=", path == "encrypted"))
			joinWorker(t, h1, h2)
			h1.MustMinictl("cluster", "update", "--failover-delay", "1h", fmt.Sprint("--fast-path=", path == "fast"))
			h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.77.0.0/24", "shop")

			h1.MustMinictl("run", "-d", "--name", "server", "--network", "shop", "--ip", "10.77.0.100", "busybox",
				"nc", "-ll", "-p", "80", "-e", "sh", "-c", "echo hello; cat")
			awaitListener(t, l, h1, "server", 80)
			h2.MustMinictl("run", "-d", "--init", "--name", "subscriber", "--network", "shop", "busybox", "sh", "-c",
				"mkfifo /idle; while :; do nc server 80 <>/idle 2>/dev/null; sleep 1; done")
			awaitPrinted(l, h2, "logs subscriber", "^hello\n$")

			h1.SetClock(-time.Hour)
			l.Partition(h1, h2)
			h1.MustMinictl("restart", "-t", "0", "server")
			l.HealAll()
			awaitPrinted(l, h2, "logs subscriber", "^hello\nhello\n$")
		})
	}
}

func TestDatabaseMembers(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("service", "create", "-d", "--name", "busy", "--replicas", "3", "--constraint", "node.hostname==host1", "--init", "busybox", "sleep", "inf")

	p := newAppFolder(t, "p")
	p.write("compose.yaml", identityServer+`
x-member: &member
  <<: *server
  healthcheck: {test: "pidof httpd", interval: 1m, start_period: 1m, start_interval: 200ms}
  deploy: {update_config: {monitor: 100ms}, labels: {io.minictl.group: "${DATABASE:-}"}}
services:
  db1: {<<: *member, volumes: ["db1:/data"]}
  db2: {<<: *member, volumes: ["db2:/data"]}
  web: {<<: *server, environment: [W], depends_on: [db1, db2], deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host1]}}}
volumes: {db1: {}, db2: {}}
`)
	wantMatch(t, "the first plan", p.run(h1, 0, "V=1 minictl deploy"), "one database with p_db2: prefers a host of its own")
	wantMatch(t, "the members on host2", h2.MustMinictl("ps", "-q"), `^\w+\n$`)

	address := inReplica(p, h1, "db1", "hostname -i")
	p.run(h1, 0, "minictl compose down && minictl network create -d overlay other && V=1 minictl deploy")
	wantMatch(t, "a member's address on the new network", inReplica(p, h1, "db1", "hostname -i"), "^"+regexp.QuoteMeta(address)+"$")

	second := h1.MustMinictl("service", "ps", "-q", "p_db2")
	wantMatch(t, "a bad release", p.run(h1, 1, "V=bad minictl deploy"), `(?s)updated one at a time.*p_db1 has failed`)
	wantMatch(t, "the second member's tasks", h1.MustMinictl("service", "ps", "-q", "p_db2"), "^"+second+"$")
	p.run(h1, 0, "V=2 DATABASE=db minictl deploy")
	updateOf := func(name string) *swarm.UpdateStatus {
		return inspect[swarm.Service](t, h1.MustMinictl("service", "inspect", name)).UpdateStatus
	}
	if ended, began := updateOf("p_db1").CompletedAt, updateOf("p_db2").StartedAt; began.Before(*ended) {
		t.Errorf("the second member's update began at %s, before the first one's ended at %s", began, ended)
	}

	h2.Halt()
	awaitPrinted(l, h1, "service ls -f name=p_db", "0/1")
	wantMatch(t, "a deploy without a member", p.run(h1, 0, "V=2 W=2 DATABASE=db minictl deploy"), `p_db\d was down before this deploy`)
}

// TestNginxKeepsItsUpstreams deploys a project behind an nginx that looks its names up only once.
func TestNginxKeepsItsUpstreams(t *testing.T) {
	tier.Soak(t)
	h, _ := pair(t, lab.New(t))
	h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "nginx.tar"))
	h.MustMinictl("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.9.0.0/26", "front") // small, so that addresses come round

	p := newAppFolder(t, "p")
	p.write("compose.yaml", `
x-server: &server
  image: busybox
  init: true
  command: [sh, -c, "echo $$NAME >index.html; exec httpd -f"]
  deploy: {update_config: {monitor: 100ms}}
services:
  a: {<<: *server, environment: [NAME=www, A], hostname: www}
  b: {<<: *server, environment: [NAME=chosen, B], container_name: chosen}
  c: {<<: *server, environment: [NAME=c, C], volumes: ["data:/data"]}
  d: {<<: *server, environment: [NAME=d, D], deploy: {replicas: "${N:-1}", update_config: {monitor: 100ms}}}
volumes: {data: {}}
networks: {default: {name: front, external: true}}
`)
	p.run(h, 0, "minictl deploy")

	const names = "www chosen c d"
	h.MustMinictl("run", "-d", "--name", "nginx", "--network", "front", "nginx", "sh", "-c",
		`for n in `+names+`; do sed -i "s|listen 80;|& location /$n { proxy_pass http://$n/; }|" /etc/nginx/nginx.conf; done; exec nginx`)

	random := rand.New(rand.NewPCG(1, 0))
	for range 50 {
		line := fmt.Sprintf("A=%d B=%d C=%d D=%d N=%d minictl deploy", random.IntN(2), random.IntN(2), random.IntN(2), random.IntN(2), 1+random.IntN(3))
		if random.IntN(6) == 0 {
			line = "minictl compose down && " + line
		}
		p.run(h, 0, line)

		answers := h.MustMinictl("exec", "nginx", "sh", "-c", "for i in 1 2 3 4 5; do echo $(for n in "+names+"; do wget -qO- 127.0.0.1/$n; done); done")
		if answers != strings.Repeat(names+"\n", 5) {
			t.Fatalf("after %s, nginx answers:\n%s", line, answers)
		}
	}
}
