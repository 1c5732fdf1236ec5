package e2e

import (
	"os"
	"regexp"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestCopiesManual schedules copies as docs/backup.md does.
func TestCopiesManual(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	page, err := os.ReadFile("../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}

	volumes := regexp.MustCompile("(?s)```yaml\n(.*?)\n```").FindStringSubmatch(string(page))[1]

	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")

	const services = `services:
  db: {image: busybox, command: sleep 3600, stop_signal: SIGKILL, restart: always, volumes: ["pgdata:/data"]}
`
	h1.MustMinictl("run", "--rm", "-v", "shop_pgdata:/data", "busybox", "sh", "-c", "echo copied > /data/rows")
	p.write("compose.yaml", services+"volumes: {pgdata: }")
	p.run(h1, 0, "minictl deploy")
	wantMatch(t, "status", h1.MustMinictl("cluster", "status"), `Newest copy of shop_pgdata: none`)
	replica := h1.MustMinictl("ps", "-q")

	p.write("compose.yaml", services+volumes)
	wantMatch(t, "plan", p.run(h1, 0, "minictl deploy"), `create +schedule of copies for volume shop_pgdata: every 15m\n +keep +service`)
	wantMatch(t, "repeated", p.run(h1, 0, "minictl deploy"), `no changes`)
	awaitPrinted(l, h2, "volume copies", `shop_pgdata +host1 +.* ago +host2 .* every 15m`)
	wantMatch(t, "service volumes", h2.MustMinictl("service", "volumes"), `shop_db.1 .* ago on host2\n`)
	wantMatch(t, "page", fetch(t, h2, "http://127.0.0.1:7947/"), ` ago on host2`)
	wantMatch(t, "the replica", h1.MustMinictl("ps", "-q"), "^"+replica+"$")

	p.write("compose.yaml", services+"volumes: {pgdata: }")
	wantMatch(t, "plan", p.run(h1, 0, "minictl deploy"), `remove +schedule of copies for volume shop_pgdata`)
	wantMatch(t, "schedules", h1.MustMinictl("volume", "copies", "--format", "{{.Schedule}}"), `^every 1h \(default\)\n$`)
	fails(t, h1, 1, "x-copies: false", "volume", "copy", "shop_pgdata", "--every", "0")

	p.write("compose.yaml", services+"volumes: {pgdata: {x-copies: false}}")
	p.run(h1, 0, "minictl deploy")
	wantMatch(t, "schedules", h1.MustMinictl("volume", "copies", "--format", "{{.Schedule}}"), `^\s*$`)
}
