package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestCopiesOfAFolder keeps a database in ./data. A failed release upgrades its files, and later its host is lost.
func TestCopiesOfAFolder(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	write := func(script, key string) {
		p.write("compose.yaml", fmt.Sprintf(`services:
  db:
    image: busybox
    command: [sh, -c, "%s"]
    stop_signal: SIGKILL
    restart: always
    deploy: {update_config: {monitor: 1s}}
    volumes: [{type: bind, source: ./data, target: /data, bind: {create_host_path: true}%s}]
`, script, key))
	}
	deploy := func(code int, script, key string) string {
		write(script, key)
		return p.run(h2, code, "minictl deploy 2>&1")
	}
	const serve, daily = "test -e /data/rows || cat /proc/sys/kernel/random/uuid >/data/rows; sleep 3600", ", x-copies: {every: 24h}"

	deploy(0, serve, "")
	wantMatch(t, "status", h1.MustMinictl("cluster", "status"), `Bind mounts without copies:\s+\S+/shop/data`)
	awaitPrinted(l, h1, "service exec shop_db cat /data/rows", `\w+`)
	rows := "^" + p.run(h2, 0, "cat data/rows") + "$"
	if plan := deploy(0, serve, daily); strings.Contains(plan, "(empty)") {
		t.Errorf("the directory has data:\n%s", plan)
	}
	awaitPrinted(l, h1, "volume copies", `shop_data-\w+ +host2 +.* ago +host1 .* every 24h`)

	failed := deploy(1, "echo upgraded >/data/rows; exit 1", daily)
	advice := regexp.MustCompile(`minictl volume restore (\S+) --at \w+`).FindStringSubmatch(failed)
	if advice == nil {
		t.Fatalf("the rollback names no copy:\n%s", failed)
	}
	wantMatch(t, "restore", p.run(h2, 0, advice[0]+" --force"), `(?s)is kept on host1 .*shop_db.1 runs on the restored data`)
	wantMatch(t, "the folder", p.run(h2, 0, "cat data/rows"), rows)
	wantMatch(t, "the replica", h1.MustMinictl("service", "exec", "shop_db", "cat", "/data/rows"), rows)
	if left := p.run(h2, 0, "ls -A"); strings.Contains(left, ".minictl") {
		t.Errorf("the folder has\n%s", left)
	}

	// The lab's hosts share the folder.
	write(serve, daily)
	h2.Halt()
	wantMatch(t, "node rm", p.run(h1, 0, "minictl node rm --force host2 2>&1"), `\n +minictl node evacuate host2`)
	restore := "minictl volume restore --force " + advice[1] + " 2>&1"
	wantMatch(t, "over other files", p.run(h1, 1, restore), `has files that belong to no volume`)
	p.run(h1, 0, "rm -r data && minictl node evacuate --force host2 && minictl deploy")
	wantMatch(t, "the folder", p.run(h1, 0, "cat data/rows"), rows)
	wantMatch(t, "the replica", h1.MustMinictl("service", "exec", "shop_db", "cat", "/data/rows"), rows)
}

const copiedFile = `services:
  db: {image: busybox, command: sleep 3600, stop_signal: SIGKILL, restart: always, volumes: ["data:/data"],
    deploy: {placement: {constraints: [node.hostname==host1]}}}
volumes:
  data: {x-copies: {every: 24h}}
`

// TestCopiesAreNamedWhenAtStake runs the commands that leave a volume without its data, or without its copies.
func TestCopiesAreNamedWhenAtStake(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", copiedFile)
	if out := p.run(h1, 0, "minictl deploy 2>&1"); strings.Contains(out, "Warning") {
		t.Errorf("a good deploy:\n%s", out)
	}
	awaitPrinted(l, h1, "volume copies", `shop_data +host1 +.* ago +host2`)
	p.run(h1, 0, "minictl compose exec -T db cp /etc/hostname /data/row && minictl volume copy shop_data && minictl compose down -v")

	wantMatch(t, "plan", p.run(h1, 0, "minictl deploy"), `starts empty, but host2 has a copy.*\n +minictl volume restore shop_data --at`)
	awaitPrinted(l, h1, "volume copies", `shop_data +host1 +.* ago +host2`)
	wantMatch(t, "question", p.run(h1, 1, "echo n | minictl volume restore shop_data"), `started empty .*\n +minictl volume restore`)

	wantMatch(t, "demote", p.run(h1, 0, "minictl node demote host2 2>&1"),
		`(?s)unprotected until you name another host.*volume copies rm shop_data --from host2.*/var/backups/minictl`)
	fails(t, h2, 1, "host2 keeps copies of shop_data", "cluster", "leave")
	wantMatch(t, "status", p.run(h1, 0, "minictl cluster status || true"), `worker host2 keeps copies`)
	wantMatch(t, "deploy", p.run(h1, 0, "minictl deploy 2>&1"), `Warning: Volume shop_data has no recent copy on another host`)

	h1.MustMinictl("node", "promote", "host2")
	awaitPrinted(l, h2, "volume copies", `shop_data +host1`)
	fails(t, h2, 1, "host2 keeps the only recent copy of shop_data", "cluster", "leave")
	wantMatch(t, "leave", p.run(h2, 0, "minictl cluster leave --force 2>&1"), `no longer restore the copies of volume shop_data`)
}
