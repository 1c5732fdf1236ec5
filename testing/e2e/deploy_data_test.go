package e2e

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDeployKeepsData moves a project from docker compose to a stack, and then edits it in ways that would lose its data.
func TestDeployKeepsData(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	write := func(keys string) {
		p.write("compose.yaml", `
services:
  db: {image: busybox, command: httpd -f, init: true, restart: always, network_mode: none, stop_grace_period: 1s, `+keys+`}
volumes: {data: {}, other: {}}
`)
	}
	has := func(file, want string) {
		t.Helper()
		if got := h1.MustMinictl("service", "exec", "shop_db", "sh", "-c", "cat "+file+" 2>/dev/null; true"); got != want {
			t.Errorf("%s has %q, want %q", file, got, want)
		}
	}

	// On host2, compose has a container with an anonymous volume, and Docker's engine has left a named one.
	write("volumes: [/anonymous]")
	compose := project(t, h2)
	compose.dir = p.dir
	compose.must("up", "-d")
	h2.MustMinictl("exec", "shop-db-1", "sh", "-c", "echo compose > /anonymous/row")
	h2.MustRun("sh", "-c", "mkdir -p /var/lib/docker/volumes/shop_data/_data && echo docker > /var/lib/docker/volumes/shop_data/_data/row")

	write("volumes: [/anonymous, data:/d]")
	out := p.run(h1, 1, "minictl deploy --home host2")
	wantMatch(t, "compose's container", out, `(?s)nothing was changed.*minictl adopt shop.*--switch-storage.*docker compose down`)
	compose.must("stop")
	for _, command := range regexp.MustCompile(`(?m)^ +(.* \| minictl volume import \S+)$`).FindAllStringSubmatch(out, -1) {
		p.run(h2, 0, command[1])
	}
	p.run(h2, 0, "tar -cC /var/lib/docker/volumes/shop_data/_data . | minictl volume import shop_data")
	compose.must("down")

	if out = p.run(h1, 0, "minictl deploy"); strings.Contains(out, "(empty)") {
		t.Errorf("after the imports:\n%s", out)
	}
	has("/anonymous/row /d/row", "compose\ndocker\n")

	// The home is host1 now, and the data on host2.
	write("volumes: [/anonymous, data:/d, '" + t.TempDir() + ":/backup']")
	wantMatch(t, "a path of the host", p.run(h1, 0, "minictl deploy"), `db stays with its data on host2`)
	wantMatch(t, "through another manager", p.run(h2, 0, "minictl deploy"), `no changes`)
	has("/anonymous/row /d/row", "compose\ndocker\n")

	tasks := h1.MustMinictl("service", "ps", "-q", "shop_db")
	write("volumes: [/anonymous, other:/d]")
	for _, flags := range []string{"--dry-run", "-V"} {
		wantMatch(t, flags, p.run(h1, 1, "minictl deploy "+flags), `(?s)at /d in volume shop_data, and would get volume shop_other.*--switch-storage`)
	}
	if now := h1.MustMinictl("service", "ps", "-q", "shop_db"); now != tasks {
		t.Errorf("a refusal has changed the tasks\n%sto\n%s", tasks, now)
	}

	wantMatch(t, "consent", p.run(h1, 0, "minictl deploy -V --switch-storage"), `create +volume shop_other \(empty\)`)
	has("/anonymous/row /d/row", "")
	const bothMounts = "--switch-storage=db:/anonymous --switch-storage=db:/d "
	wantMatch(t, "the way back", p.run(h1, 1, "minictl stack rollback shop"), bothMounts)
	p.run(h1, 0, "minictl stack rollback "+bothMounts+"shop")
	has("/anonymous/row /d/row", "compose\ndocker\n")

	namesake := newAppFolder(t, "shop")
	file, err := os.ReadFile(p.dir + "/compose.yaml")
	if err != nil {
		t.Fatal(err)
	}
	namesake.write("compose.yaml", string(file))
	wantMatch(t, "another project", namesake.run(h1, 1, "minictl deploy"), `shop is the project in \S+`+regexp.QuoteMeta(p.dir))
}

// TestStackRemoveWaitsForWriters removes a stack that has no network to wait for, and whose replica writes while it stops.
func TestStackRemoveWaitsForWriters(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "wiki")
	p.write("compose.yaml", `
services:
  wiki:
    image: busybox
    command: [sh, -c, "trap 'sleep 2; touch /data/closed; exit' TERM; touch /data/open; sleep 1h & wait"]
    network_mode: none
    volumes: ["./data:/data"]
    healthcheck: {test: test -e /data/open}
`)
	wantMatch(t, "from elsewhere", p.run(h, 0, "minictl --node host1 deploy --dry-run"), `from ./data \(empty`)
	p.run(h, 0, "minictl deploy && minictl stack rm wiki && ls data/closed")
}
