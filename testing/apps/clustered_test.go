package apps

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/page"
	"github.com/minictl/minictl/testing/tier"
)

// threeMembers is a compose file for three services that run a script. Its verbs are the health check and the script.
const threeMembers = `
x-member: &member
  image: patroni
  init: true
  restart: always
  working_dir: /data
  configs: [cert, key]
  healthcheck: {test: %q, start_period: 5m, start_interval: 1s}
  command: [sh, -c, %q]
services:
  m1: {<<: *member, hostname: m1, volumes: ["m1:/data"]}
  m2: {<<: *member, hostname: m2, volumes: ["m2:/data"]}
  m3: {<<: *member, hostname: m3, volumes: ["m3:/data"]}
configs: {cert: {file: cert}, key: {file: key}}
volumes: {m1: {}, m2: {}, m3: {}}
`

// etcdWithTLS accepts a peer only from an address that a name in its certificate has.
const etcdWithTLS = `exec etcd --name $$HOSTNAME --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$HOSTNAME:2379 \
--listen-peer-urls https://0.0.0.0:2380 --initial-advertise-peer-urls https://$$HOSTNAME:2380 \
--initial-cluster m1=https://m1:2380,m2=https://m2:2380,m3=https://m3:2380 \
--peer-client-cert-auth --peer-trusted-ca-file /cert --peer-cert-file /cert --peer-key-file /key`

// redisWithSentinel stores its peers by their addresses, as Sentinel does by default.
const redisWithSentinel = `if [ ! -e redis.conf ]; then
  echo protected-mode no >redis.conf
  [ $$HOSTNAME = m1 ] || echo replicaof m1 6379 >>redis.conf
  printf 'sentinel %s\n' 'resolve-hostnames yes' 'monitor main m1 6379 2' 'down-after-milliseconds main 5000' 'failover-timeout main 10000' >sentinel.conf
fi
redis-server sentinel.conf --sentinel & exec redis-server redis.conf`

// database is a project with three members, and a client that keeps its connection.
type database struct {
	*project
	name    string
	members []string
	// isPrimary is a shell command that succeeds in the member whose host is to die.
	isPrimary string
	// needsAll is set if it takes no writes while a member is down.
	needsAll bool
}

// newDatabase deploys a project on three hosts. A fourth, which never dies, is for the commands and the client.
func newDatabase(t *testing.T, name string, files map[string]string) *database {
	t.Helper()
	p := &project{site: newSite(t, "web/patroni"), stack: "db", dir: t.TempDir()}
	d := &database{project: p, name: name, members: []string{"m1", "m2", "m3"}, isPrimary: "true"}
	d.join("host4")
	d.minictl("node", "update", "--availability", "drain", "host1")

	t.Cleanup(func() {
		if t.Failed() {
			out, errOut, _ := d.hosts[0].Minictl("stack", "logs", "db")
			t.Log(out, errOut)
		}
	})
	for file, text := range files {
		d.write(file, text)
	}
	d.shell(0, "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=peer -addext subjectAltName=DNS:m1,DNS:m2,DNS:m3 -keyout key -out cert && "+
		"chmod a+r * && minictl deploy")
	return d
}

func newMembers(t *testing.T, name, check, script string) *database {
	t.Helper()
	return newDatabase(t, name, map[string]string{"compose.yaml": fmt.Sprintf(threeMembers, check, script)})
}

// deployMembers deploys the project with some more keys in each member.
func (d *database) deployMembers(wantCode int, keys string) {
	d.t.Helper()
	override := "services:\n"
	for _, member := range d.members {
		override += fmt.Sprintf("  %s: {%s}\n", member, keys)
	}
	d.write("compose.override.yaml", override)
	d.t.Log(d.shell(wantCode, "minictl deploy"))
	if err := d.wantServices(false); err != nil {
		d.t.Fatalf("the deploy has ended before its members are healthy: %v", err)
	}
}

// awaitWrites waits until ten more writes are acknowledged, which takes a second.
func (d *database) awaitWrites(after string) {
	d.t.Helper()
	began := time.Now()
	want := strings.Count(d.minictl("logs", "writer"), "written") + 10
	d.Eventually(patient, func() error {
		log := d.minictl("logs", "writer")
		if strings.Contains(log, "\nlost\n") {
			d.t.Fatalf("an acknowledged write is lost after %s", after)
		}
		if strings.Count(log, "written") < want {
			return fmt.Errorf("no writes after %s: %s", after, log[max(len(log)-500, 0):])
		}
		return nil
	})
	d.t.Logf("ten writes %s after %s", time.Since(began).Round(time.Second), after)
}

// hostWhere returns the host of the first member in which a shell command succeeds.
func (d *database) hostWhere(command string) *lab.Host {
	d.t.Helper()
	for _, member := range d.members {
		for _, h := range d.hosts {
			id := strings.TrimSpace(h.MustMinictl("ps", "-q", "-f", "name=db_"+member))
			if _, _, code := h.Minictl("exec", id, "sh", "-c", command); code == 0 {
				return h
			}
		}
	}
	d.t.Fatalf("%s fails in every member", command)
	return nil
}

// exercise takes the database through a deploy, a bad release, a host's death and its return.
func (d *database) exercise() {
	d.t.Helper()
	d.minictl("run", "-d", "--init", "--name", "writer", "--network", "db_default", "-v", abs(d.t, "testdata/writer.py")+":/writer.py:ro",
		"patroni", "python3", "-u", "/writer.py", d.name)
	d.awaitWrites("the first deploy")

	d.deployMembers(0, "environment: {V: 2}")
	d.awaitWrites("an update")
	d.deployMembers(1, `command: "false"`)
	d.awaitWrites("a bad release")

	d.outlive(d.hostWhere(d.isPrimary))
}

// outlive cuts a host's power, and boots it again once its members are missed.
func (d *database) outlive(victim *lab.Host) {
	d.t.Helper()
	victim.Halt()
	if !d.needsAll {
		d.awaitWrites("a host's death")
	}
	d.Eventually(patient, func() error { return d.wantServices(true) })

	victim.Boot()
	victim.Daemon()
	d.Eventually(patient, func() error { return d.wantServices(false) })
	d.awaitWrites("the host's return")
}

func (d *database) wantServices(someDown bool) error {
	if list, _, code := d.hosts[0].Minictl("service", "ls"); code != 0 || strings.Contains(list, "0/1") != someDown {
		return fmt.Errorf("the services are:\n%s", list)
	}
	return nil
}

func TestPatroni(t *testing.T) {
	tier.Release(t, "test-apps")
	text, err := os.ReadFile("../../docs/failover.md")
	if err != nil {
		t.Fatal(err)
	}

	d := newDatabase(t, "patroni", page.Parse(string(text), "$ ").Files)
	d.members = []string{"pg1", "pg2", "pg3"}
	d.isPrimary = "wget -qO- http://127.0.0.1:8008/primary"
	d.exercise()
	d.outlive(d.hostWhere("wget -qO- http://127.0.0.1:8008/synchronous")) // commits wait for this standby
	d.shell(0, "minictl compose exec -T pg1 patronictl -c /patroni.yml list")
}

func TestEtcdWithTLS(t *testing.T) {
	tier.Release(t, "test-apps")
	t.Parallel()
	newMembers(t, "etcd", "wget -qO- http://127.0.0.1:2379/health", etcdWithTLS).exercise()
}

func TestRedisCluster(t *testing.T) {
	tier.Release(t, "test-apps")
	t.Parallel()
	d := newMembers(t, "rediscluster", "redis-cli ping", "exec redis-server --protected-mode no --cluster-enabled yes --appendonly yes --appendfsync always")
	d.needsAll = true
	d.shell(0, "minictl compose exec -T m1 redis-cli --cluster create m1:6379 m2:6379 m3:6379 --cluster-yes")
	d.exercise()
}

func TestSentinel(t *testing.T) {
	tier.Release(t, "test-apps")
	t.Parallel()
	d := newMembers(t, "sentinel", "redis-cli role | grep -Ex 'master|connected' && redis-cli -p 26379 ping", redisWithSentinel)
	d.isPrimary = "redis-cli role | grep -x master"
	d.exercise()
}
