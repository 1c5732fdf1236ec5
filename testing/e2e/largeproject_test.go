package e2e

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// cappedHost returns a cluster of one host, whose daemon and containers have only so much memory together.
func cappedHost(t *testing.T, memory int64) (*lab.Lab, *lab.Host) {
	t.Helper()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	h.Limit(memory, 1<<30)
	return l, h
}

func idleServices(count int, keys string) string {
	file := "x-idle: &idle {image: busybox, command: httpd -f, restart: always, stop_grace_period: 0s, " + keys + "}\nservices:\n"
	for i := range count {
		file += fmt.Sprintf("  s%d: *idle\n", i)
	}
	return file
}

// liveThrough takes a project through its first deploy, an update, a rollback and its removal. setVersion writes the files that give
// each service the variable VERSION.
func liveThrough(p *appFolder, l *lab.Lab, h *lab.Host, services int, setVersion func(version string)) {
	p.t.Helper()
	run := func(line string) string {
		began := time.Now()
		out, _, code := h.Run(p.t.Context(), p.shell("timeout 600 "+line)...)
		if code != 0 {
			p.t.Fatalf("%s: exit code %d:\n%s", line, code, out[max(0, len(out)-4000):])
		}
		p.t.Logf("%s: %s", line, time.Since(began).Round(100*time.Millisecond))
		return out
	}
	wantRunning := func(version string) {
		// A deploy does not wait for the old replicas to end, and one may be removed between the two commands.
		out, _, _ := h.Run(p.t.Context(), p.shell(`minictl inspect $(minictl ps -q) | grep -o '"VERSION=.*"'`)...)
		if got := strings.Count(out, "VERSION="+version); got != services {
			p.t.Fatalf("%d containers have version %s, want %d", got, version, services)
		}
		l.Eventually(patient, func() error {
			if all := len(lines(h.MustMinictl("ps", "-q"))); all != services {
				return errf("%d containers run, want %d", all, services)
			}
			return nil
		})
	}

	for _, version := range []string{"1", "2"} {
		setVersion(version)
		run("minictl deploy --dry-run")
		run("minictl deploy")
		wantRunning(version)
	}
	wantMatch(p.t, "a deploy without changes", run("minictl deploy"), "up to date")
	run("minictl stack rollback shop")
	wantRunning("1")
	run("minictl compose down")
	wantMatch(p.t, "what is left", p.run(h, 0, "minictl ps -aq; minictl service ls -q; minictl network ls -qf name=shop"), `^$`)
}

func TestProjectWithARangeOfPorts(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	p := newAppFolder(t, "shop")
	l, h := cappedHost(t, 1<<30)
	liveThrough(p, l, h, 1, func(version string) {
		p.write("compose.yaml", idleServices(1, "ports: ['10000-20000:10000-20000/udp'], environment: [VERSION="+version+"]"))
	})
}

func TestProjectWithAllStoredVariables(t *testing.T) {
	tier.Release(t)
	const services = 30
	l, h := cappedHost(t, 2<<30)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", idleServices(services, "env_file: .env"))
	liveThrough(p, l, h, services, func(version string) {
		env := "VERSION=" + version + "\n"
		for i := range 499 {
			key := make([]byte, 387)
			rand.Read(key)
			env += fmt.Sprintf("VALUE_%03d=%s\n", i, base64.StdEncoding.EncodeToString(key)[:515])
		}
		p.write("team.env", env)
		p.run(h, 0, "minictl env import team.env")
	})
}

func TestProjectWith300Services(t *testing.T) {
	tier.Release(t)
	const services = 300
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", idleServices(services, "env_file: .env"))
	l, h := cappedHost(t, 4<<30)
	liveThrough(p, l, h, services, func(version string) {
		env := "VERSION=" + version + "\n"
		for i := range 30 {
			env += fmt.Sprintf("SETTING_%d=%s\n", i, rand.Text())
		}
		p.write(".env", env)
	})
}

func TestProjectThatOutgrowsItsSubnetCreatesNothing(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	_, h := cappedHost(t, 1<<30)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", idleServices(7, "")+"networks: {default: {ipam: {config: [{subnet: 10.5.0.0/28}]}}}\n")
	for _, line := range []string{"minictl deploy --dry-run", "minictl deploy"} {
		wantMatch(t, line, p.run(h, 1, line), `network shop_default has 13 addresses, but .* need 14`)
	}
	wantMatch(t, "what was created", p.run(h, 0, "minictl service ls -q; minictl network ls -qf name=shop"), `^$`)
}

func TestProjectGetsASubnetThatFits(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	_, h := cappedHost(t, 1<<30)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", idleServices(130, "scale: 0"))
	p.run(h, 0, "minictl deploy")
	wantMatch(t, "the network", h.MustMinictl("network", "inspect", "shop_default"), `"Subnet": "[0-9.]+/23"`)
	wantMatch(t, "the next deploy", p.run(h, 0, "minictl deploy"), "up to date")
}
