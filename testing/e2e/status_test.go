package e2e

import (
	"net"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// The status follows what clients get, through a crash loop, a stopped daemon and a pulled cable.
func TestServiceStatus(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	const count = "service ls --format {{.Name}}={{.Replicas}}"
	h1.MustMinictl("network", "create", "-d", "overlay", "n")
	h1.MustMinictl("service", "create", "-d", "--no-resolve-image", "--name", "db", "--network", "n", "--restart-delay", "1h",
		"--constraint", "node.hostname==host2", "busybox", "httpd", "-f")

	create := h1.MinictlTTY("service", "create", "--no-resolve-image", "--name", "bad", "--mode", "global", "--restart-delay", "1h",
		"busybox", "sh", "-c", "echo no such table; exit 3")
	create.Expect("non-zero exit (3)", time.Minute)
	create.Type("\x03")
	create.Expect("no such table", time.Minute)

	awaitPrinted(l, h2, "cluster status", `(?s)Service bad has 0 of 2 replicas: task: non-zero exit \(3\).*\| no such table`)
	awaitPrinted(l, h1, count, `^bad=0/2\ndb=1/1\n$`)
	h1.MustMinictl("service", "rm", "bad")
	awaitPrinted(l, h1, "cluster status", `If host2 fails, db stops\.`)

	h2.StopDaemon()
	awaitPrinted(l, h1, "node ls", `host2 +Down`)
	wantMatch(t, "without the daemon", h1.MustMinictl(strings.Fields(count)...), `db=1/1`)
	h2.Daemon()
	awaitPrinted(l, h1, "node ls", `host2 +Ready`)

	l.Unplug(h2)
	awaitPrinted(l, h1, "cluster status", `Service db has 0 of 1 replica: host host2 is down`)
	const causes = "{{range .Findings}}{{.Code}}/{{.Subject}}<{{.ExplainedBy}} {{end}}"
	out, _, code := h1.Minictl("cluster", "status", "--check", "--format", causes)
	wantMatch(t, "the findings", out, `host-down/host2< .*service-lost/db<host-down/host2 `)
	if code != 1 {
		t.Errorf("--check exits with %d", code)
	}
	wantMatch(t, "with the host gone", h1.MustMinictl(strings.Fields(count)...), `db=0/1`)
	wantMatch(t, "on the host itself", h2.MustMinictl(strings.Fields(count)...), `db=1/1`)

	h2.MustMinictl("kill", lines(h2.MustMinictl("ps", "-q", "--filter", "name=^db.1"))[0])
	awaitPrinted(l, h2, count, `db=0/1`) // although it can tell no leader
}

// A host's networks outlive a failed init, and its services a careless leave.
func TestNothingLostUnasked(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("network", "create", "-d", "overlay", "n")
	h.MustMinictl("run", "-d", "--network", "n", "busybox", "sleep", "600")

	var vxlanPort net.PacketConn
	if err := h.Do(func() (err error) { vxlanPort, err = net.ListenPacket("udp4", ":4789"); return err }); err != nil {
		t.Fatal(err)
	}
	defer vxlanPort.Close()

	fails(t, h, 1, `data path`, "cluster", "init")
	h.MustMinictl("cluster", "init", "--data-path-port", "4790")
	h.MustMinictl("service", "create", "-d", "--no-resolve-image", "--name", "web", "--network", "n", "busybox", "httpd", "-f")
	awaitPrinted(l, h, "service ls", `1/1`)
	replica := lines(h.MustMinictl("ps", "-q", "--filter", "name=^web.1"))[0]

	fails(t, h, 1, `minictl service rm web`, "cluster", "leave")
	_, refusal, _ := h.Docker("swarm", "leave")
	wantMatch(t, "swarm leave", refusal, `leaving erases all services`)
	wantMatch(t, "the service", h.MustMinictl("service", "ls"), `1/1`)

	// Neither a replica's image nor that image's containers belong to the service.
	h.MustMinictl("commit", replica, "copy")
	h.MustMinictl("commit", "--change", "LABEL com.docker.swarm.task.id=1", replica, "labelled")
	h.MustMinictl("create", "--name", "mine", "labelled")
	wantMatch(t, "labels", h.MustMinictl("inspect", "-f", "{{json .Config.Labels}}", "copy", "mine"), `^((null|\{\})\n){2}$`)
}
