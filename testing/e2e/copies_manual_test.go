package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestCopiesManual schedules copies as docs/copies.md does, and takes one to restic and back with that page's commands.
func TestCopiesManual(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/copies.md")
	if err != nil {
		t.Fatal(err)
	}

	var blocks []string
	for _, m := range regexp.MustCompile("(?s)```\\w+\n(.*?)\n```").FindAllStringSubmatch(string(page), -1) {
		blocks = append(blocks, strings.NewReplacer(" pgdata:", " pgdata:", "pgdata", "shop_pgdata", " db ", " shop_db ").Replace(m[1]))
	}
	if len(blocks) != 3 {
		t.Fatalf("want a file, the way out and the way back: %q", blocks)
	}
	volumes, out, back := blocks[0], blocks[1], blocks[2]

	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	program, _ := filepath.Abs("../../bin/restic")
	if _, err := os.Stat(program); err != nil {
		t.Fatal("no restic: run make test-deps")
	}
	if err := os.Symlink(program, filepath.Join(p.bin, "restic")); err != nil {
		t.Fatal(err)
	}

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
	wantMatch(t, "schedules", h1.MustMinictl("volume", "copies", "--format", "{{.Schedule}}"), `^\s*$`)
	h1.MustMinictl("service", "exec", "shop_db", "sh", "-c", "echo lost >> /data/rows")

	const restic = "export RESTIC_REPOSITORY=$PWD/offsite RESTIC_PASSWORD=tulip RESTIC_CACHE_DIR=$PWD/cache; set -e; "
	p.run(h1, 0, restic+"restic init; "+out)
	broken := strings.Replace(out, "minictl volume export --copy shop_pgdata", "{ head -c 1000000 /dev/zero; false; }", 1)
	wantMatch(t, "snapshots", p.run(h1, 0, restic+"if "+broken+"; then exit 1; fi; restic unlock; restic snapshots"), `\n1 snapshots`)

	p.run(h2, 0, restic+back)
	awaitPrinted(l, h2, "service ps shop_db", `host2 +Running +Running`)
	wantMatch(t, "rows", h2.MustMinictl("service", "exec", "shop_db", "cat", "/data/rows"), `^copied\n$`)
}
