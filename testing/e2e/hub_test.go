package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestHub shares one project's server with two others, on a manager and a worker. Every server answers with its project's name.
func TestHub(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	initCluster(manager)
	joinWorker(t, manager, worker)

	folders, hostOf := map[string]*appFolder{}, map[string]*lab.Host{}
	deploy := func(stack, network string, hosts map[string]*lab.Host) {
		text := "networks: {default: {name: data" + network + "}}\nservices:\n"
		for name, h := range hosts {
			hostOf[stack+"_"+name] = h
			text += fmt.Sprintf(`  %s: {image: busybox, init: true, command: "sh -c 'echo %s > index.html; exec httpd -f'",
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.role==%s]}}}
`, name, stack, map[bool]string{true: "manager", false: "worker"}[h == manager])
		}
		if folders[stack] == nil {
			folders[stack] = newAppFolder(t, stack)
		}
		folders[stack].write("compose.yaml", text)
		folders[stack].run(manager, 0, "minictl deploy")
	}
	containerOf := func(service string) string {
		return strings.TrimSpace(hostOf[service].MustMinictl("ps", "-q", "-f", "label=com.docker.swarm.service.name="+service))
	}
	shell := func(service, script string) string {
		return strings.TrimSpace(hostOf[service].MustMinictl("exec", containerOf(service), "sh", "-c", script))
	}
	wantAnswer := func(step, from, to, want string) {
		t.Helper()
		seconds := map[bool]int{true: 1, false: 30}[want == "nothing"]
		got := shell(from, fmt.Sprintf("timeout %d wget -qO- %s 2>/dev/null || echo nothing", seconds, to))
		if got != want {
			t.Errorf("%s: %s gets %q from %s, want %q", step, from, got, to, want)
		}
	}

	const external = ", external: true"
	deploy("shared", "", map[string]*lab.Host{"db": worker})
	deploy("shop", external, map[string]*lab.Host{"web": worker, "cache": manager})
	deploy("acme", external, map[string]*lab.Host{"web": manager, "jobs": worker})
	deploy("shared", "", map[string]*lab.Host{"db": worker, "cache": manager}) // shop has that name first
	wantAnswer("at first", "acme_web", "cache", "shop")
	remote, local := shell("shop_web", "hostname -i"), shell("shop_cache", "hostname -i")
	wantAnswer("at first", "acme_web", remote, "shop")
	before := manager.MustMinictl("ps", "-q") + worker.MustMinictl("ps", "-q")

	wantMatch(t, "a mistyped name", folders["acme"].run(manager, 1, "minictl network update --hub shard data"), `one of acme, shared, shop`)
	wantMatch(t, "a bridge", folders["acme"].run(manager, 1, "minictl network update --hub shared bridge"), `network create -d overlay`)
	wantMatch(t, "the update", folders["acme"].run(manager, 0, "minictl network update --hub shared data"), `only with shared`)
	wantIsolated := func(step string) {
		t.Helper()
		wantAnswer(step, "acme_web", remote, "nothing")
		wantAnswer(step, "acme_web", local, "nothing")
		wantAnswer(step, "acme_jobs", remote, "nothing")
		wantAnswer(step, "acme_web", "db", "shared")
		wantAnswer(step, "acme_web", "jobs", "acme")
		wantAnswer(step, "acme_jobs", "cache", "shared")
		wantAnswer(step, "shop_web", "cache", "shop")
		wantAnswer(step, "shared_db", "acme_web", "acme")
	}
	wantIsolated("at once")
	wantMatch(t, "inspect", worker.MustMinictl("network", "inspect", "-f", "{{json .Hubs}}", "data"), `^\["shared"\]`)
	if after := manager.MustMinictl("ps", "-q") + worker.MustMinictl("ps", "-q"); after != before {
		t.Errorf("the containers were\n%sand are\n%s", before, after)
	}

	lookUp := "for q in shop_web. tasks.shop_web. " + remote + "; do timeout 2 nslookup $q 2>&1 | grep -E '^Name:|name = '; done; true"
	wantMatch(t, "a stranger's names", shell("acme_web", lookUp), `^$`)
	wantMatch(t, "the same names from the hub", shell("shared_cache", lookUp), `(?s)shop_web.*tasks.shop_web.*name = shop`)
	wantMatch(t, "outside of any stack", manager.MustMinictl("run", "--rm", "--network", "data", "busybox", "sh", "-c",
		"wget -qO- db; timeout 1 wget -qO- "+local+" 2>/dev/null || echo nothing"), `^shared\nnothing`)
	oneOff := folders["acme"].run(manager, 0, "minictl compose run --rm -T jobs wget -qO- web db")
	wantMatch(t, "a one-off on the worker", oneOff, `acme\nshared`)
	wantMatch(t, "doctor", folders["acme"].run(manager, 2, "minictl doctor acme_web shop_web:80"),
		`(?s)has the hub shared.*minictl network update --hub shop data`)

	folders["shared"].run(manager, 0, "minictl compose down --confirm acme,shop")
	folders["shared"].run(manager, 0, "minictl deploy")
	wantIsolated("after the hub's down and up")

	worker.StopDaemon()
	awaitPrinted(l, manager, "node ls", `host2.*(?i:down)`)
	wantAnswer("without a daemon", "acme_web", remote, "nothing")
	wantMatch(t, "lifting it", folders["acme"].run(manager, 0, "minictl network update --hub-rm shared data"), `host2 is down`)
	wantAnswer("lifted here", "acme_web", local, "shop")
	wantAnswer("not yet there", "acme_web", remote, "nothing")
	worker.Daemon()
	l.Eventually(soon, func() error {
		if got := shell("acme_web", "timeout 2 wget -qO- shop_web || true"); got != "shop" {
			return errf("acme_web gets %q from shop_web", got)
		}
		return nil
	})
}
