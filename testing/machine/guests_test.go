package machine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

const guestProject = `services:
  web:
    image: busybox
    command: sh -c 'echo Welcome > index.html && exec httpd -f -p 8000'
    init: true
    restart: always
    mem_limit: 64m
    ports: ["8080:8000"]
    x-routes: [shop.example.com:8000]
`

// TestGuests runs a site on one server of each model, before and after a reboot.
func TestGuests(t *testing.T) {
	tier.Soak(t, "test-systems")
	for _, guest := range []struct {
		name  string
		model model
		check func(*guide, server)
	}{
		{"ubuntu", likeUbuntu, (*guide).checkUbuntu},
		{"oracle", likeOracle, (*guide).checkOracle},
		{"small", small, (*guide).checkSmall},
	} {
		t.Run(guest.name, func(t *testing.T) {
			g := newGuide(t)
			s := g.rent(guest.name, "203.0.113.7", guest.model)
			g.awaitBare(s)
			g.deployAlone(s)
			g.wantTraffic(s)
			g.reboot(s)
			g.wantTraffic(s)
			guest.check(g, s)
			t.Log(g.run("minictl doctor"))
		})
	}
}

func (g *guide) deployAlone(s server) {
	client, err := lab.Binary()
	must(g.t, err)
	g.install(client)
	g.t.Log(g.run(fmt.Sprintf("minictl node add --yes ssh://admin@%s", s.addr)))

	g.run("minictl cluster update " + strings.Join(g.ca.Flags(), " "))
	g.ca.Point(site, g.addresses()...)
	writeFiles(g.t, g.laptop.Path(folder), map[string]string{"compose.yaml": guestProject})
	g.t.Log(g.run("minictl deploy"))
}

// wantTraffic fails unless the route and the port answer, and the replica has a way out.
func (g *guide) wantTraffic(s server) {
	g.lab.Eventually(patience, func() error { return g.visit(s) }) // an emulated proxy can take longer to start than a deploy waits
	g.wantOutput(fmt.Sprintf("curl -sS -m 60 http://%s:8080/", s.addr), "Welcome")
	g.run(fmt.Sprintf("minictl compose exec web timeout 60 wget -qO- http://%s/", g.provider.rack.Addr()))
}

func (g *guide) reboot(s server) {
	const bootID = "cat /proc/sys/kernel/random/boot_id"
	before := g.ssh(s, bootID)
	g.t.Log(g.run("minictl node reboot --yes " + s.name))
	if g.ssh(s, bootID) == before {
		g.t.Fatalf("%s has not rebooted", s.name)
	}
}

func (g *guide) wantOutput(line, want string) {
	g.t.Helper()
	if got := g.run(line); !strings.Contains(got, want) {
		g.t.Errorf("$ %s\n%s\nwant %q", line, got, want)
	}
}

func (g *guide) checkUbuntu(s server) {
	g.wantOutput(fmt.Sprintf("ssh admin@%s sudo --version", s.addr), "sudo-rs")
	g.wantOutput("minictl compose exec web cat /proc/1/attr/current", "(enforce)")

	// A container cannot reach the stub of systemd-resolved.
	g.wantOutput("minictl run --rm busybox cat /etc/resolv.conf", lab.Gateway)

	// AppArmor 4 stacks labels under no-new-privileges, and mediates the signals between them.
	g.run(`minictl run -d --name signals --init --security-opt no-new-privileges busybox sleep 1d`)
	g.run(`minictl exec signals sh -c 'kill -CONT $(pidof sleep)' && minictl stop -t 60 signals`)
	g.wantOutput("minictl wait signals", "143")
}

func (g *guide) checkOracle(s server) {
	g.wantOutput("minictl run --rm -m 64m busybox true", "cgroup_enable=memory")
	g.wantOutput("minictl info --format {{.MemoryLimit}}", "false")
	g.run("minictl stats --no-stream")

	g.ssh(s, "netfilter-persistent reload")
	g.wantTraffic(s)

	// The firewall still closes the host's other ports.
	g.run("minictl run -d --network host busybox httpd -f -p 9000")
	g.await(fmt.Sprintf(`ssh root@%s 'echo >/dev/tcp/127.0.0.1/9000'`, s.addr))
	if out, err := g.try(fmt.Sprintf("curl -sS -m 60 http://%s:9000/", s.addr)); err == nil {
		g.t.Errorf("port 9000 is open: %s", out)
	}
}

func (g *guide) checkSmall(s server) {
	g.run(`printf 'FROM busybox\nRUN touch /built\n' | minictl build -t built - && minictl run --rm built ls /built`)
	g.wantOutput(fmt.Sprintf("ssh root@%s grep oom_kill /proc/vmstat", s.addr), "oom_kill 0")
	g.t.Log(g.ssh(s, "head -3 /proc/meminfo"))
}
