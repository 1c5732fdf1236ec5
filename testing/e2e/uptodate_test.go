package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestUpToDateIsTrue edits what a deploy cannot apply, and expects every deploy to refuse it or say so.
func TestUpToDateIsTrue(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)

	const sleeper = "image: busybox, command: sleep 1d, init: true, restart: always, deploy: {update_config: {monitor: 1ms}}"
	quiet := func(what, out string) {
		t.Helper()
		wantMatch(t, what, out, `^Target: .*\n(  .*\n)*Plan for \w+: no changes\n(  mount .*\n)*\w+ is up to date\.\n$`)
	}
	warns := func(what, out string, patterns ...string) {
		t.Helper()
		for _, pattern := range patterns {
			wantMatch(t, what, out, `(?m)^WARNING: `+pattern)
		}
		if strings.Contains(out, "up to date") {
			t.Errorf("%s is said to be up to date:\n%s", what, out)
		}
	}

	// From elsewhere, relative mounts that stay are volumes.
	p := newAppFolder(t, "shop")
	const elsewhere = "minictl --node host2 deploy"
	file := `
services:
  web: {` + sleeper + `, volumes: ["./app.conf:/app.conf", "./data:/data", "cache:/cache"]}
  peer: {` + sleeper + `, scale: 2}
  once: {image: busybox, command: "true", expose: [80], healthcheck: {disable: true}}
  debug: {` + sleeper + `, profiles: [debug], environment: [LEVEL=one]}
volumes: {cache: {labels: {tier: one}}}
networks: {default: {labels: {tier: one}}}
`
	p.write("compose.yaml", file)
	p.write("app.conf", "first")
	p.write("data/row", "seed")
	wantMatch(t, "the first deploy", p.run(h1, 0, elsewhere+" --profile debug"), `Note: once will not come back`)

	second := h1.MustMinictl("service", "exec", "shop_web", "ping", "-c1", "shop-peer-2")
	wantMatch(t, "the second replica", second, `1 packets received`)
	h1.MustMinictl("service", "exec", "shop_web", "sh", "-c", "echo written | tee /data/row /data/more /app.conf")
	quiet("data that the service has written", p.run(h1, 0, "minictl deploy"))
	quiet("through another manager", p.run(h2, 0, "minictl deploy"))

	p.write("compose.yaml", strings.NewReplacer("tier: one", "tier: two", "LEVEL=one", "LEVEL=two").Replace(file))
	for _, line := range []string{elsewhere, "minictl deploy", "minictl deploy --dry-run"} {
		warns(line, p.run(h1, 0, line), `volume shop_cache on host2 .* labels\.tier`, `network shop_default .* labels\.tier`, `shop_debug .*--profile`)
	}
	p.write("app.conf", "second")
	wantMatch(t, "an edit", p.run(h1, 1, elsewhere), `nothing was changed:\n  the changes to \./app\.conf do not arrive.*add :ro`)

	p.write("compose.yaml", strings.Replace(file, ":/app.conf", ":/app.conf:ro", 1))
	wantMatch(t, "the advice", p.run(h1, 0, elsewhere), `Note: a copy of \./app\.conf travels(?s:.*)shop is deployed\.`)
	if got := h1.MustMinictl("service", "exec", "shop_web", "cat", "/app.conf"); got != "second" {
		t.Errorf("with :ro the file has %q", got)
	}

	file = strings.NewReplacer(":/app.conf", ":/app.conf:ro", "  web: {", "  web: {environment: [NEW=1], ").Replace(file)
	p.write("compose.yaml", file)
	if out := p.run(h1, 0, elsewhere+" --dry-run"); !strings.Contains(out, "+ environment NEW") || strings.Contains(out, "Note:") {
		t.Errorf("a new variable repeats the notes:\n%s", out)
	}

	p.write("compose.yaml", strings.Replace(file, `, "cache:/cache"`, "", 1))
	wantMatch(t, "down -v", p.run(h1, 0, "minictl compose --profile debug down -v"), `volume shop_cache stays, because no active service`)
	h2.MustMinictl("volume", "inspect", "shop_cache")

	// On a host they are the folder's files.
	p = newAppFolder(t, "releases")
	for _, release := range []string{"r1", "r2"} {
		p.write(release+"/compose.yaml", `
name: site
services:
  web: {`+sleeper+`, volumes: ['./src:/www', './media:/media:ro']}
  migrate: {image: busybox, command: ls /sql, volumes: ['./sql:/sql']}
`)
		p.write(release+"/src/page", release)
	}
	// The command returns with the replica, before the leader has ended the update. Until then a deploy shows that update.
	restart := func(service string) {
		h1.MustMinictl("service", "restart", service)
		awaitPrinted(l, h1, "service inspect -f {{.UpdateStatus.State}} "+service, "^completed")
	}
	const current = "cd current && minictl deploy"
	p.run(h1, 0, "ln -s r1 current && "+current)
	quiet("a folder that the deploy has created", p.run(h1, 0, current))
	wantMatch(t, "another folder", p.run(h1, 1, "cd r2 && minictl deploy"), `the changes to \./src/page do not arrive.* \S+/current on host1`)
	wantMatch(t, "a copy of the folder", p.run(h1, 0, "cp -r r1 copy && cd copy && minictl deploy --dry-run"), `no changes`)

	p.write("r1/sql/2.sql", "")
	wantMatch(t, "a one-shot's files", p.run(h1, 0, current), `restart +service site_migrate\n +it has not run since the changes to \S+/sql/2.sql`)
	quiet("a one-shot that has run again", p.run(h1, 0, current))

	p.run(h1, 0, "mv r1/media r1/former")
	warns("a directory that is gone", p.run(h1, 0, current), `site_web still has \S+/current/media, which is gone`)
	p.write("r1/media/logo", "new")
	wantMatch(t, "a replaced directory", p.run(h1, 0, current), `restart +service site_web\n +host1 has replaced \S+/current/media`)
	h1.MustMinictl("service", "exec", "site_web", "cat", "/media/logo")

	p.run(h1, 0, "mkdir r2/media && ln -sfn r2 current")
	wantMatch(t, "a moved link", p.run(h1, 1, current), `data in the former \S+/current/src, (?s:.*)--switch-storage`)

	restart("site_web")
	quiet("a restarted replica", p.run(h1, 0, current))
	if got := h1.MustMinictl("service", "exec", "site_web", "cat", "/www/page"); got != "r2" {
		t.Errorf("after the restart the page is %q", got)
	}
}
