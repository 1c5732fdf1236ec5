package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDownOutlastsItsClient kills the client while the first service takes its grace period.
func TestDownOutlastsItsClient(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web: {image: busybox, command: sleep 1000, stop_grace_period: 3s, depends_on: [db]}
  db: {image: busybox, command: sleep 1000, init: true, volumes: ["data:/data"]}
volumes: {data: {}}
`)
	p.run(h, 0, "minictl compose up -d")
	wantMatch(t, "a dry run", p.run(h, 0, "minictl compose down -v --dry-run"), `(?s)shop_web  Removed.*shop_db  Removed.*shop_default  Removed.*shop_data on host1  Removed`)

	down := h.Start(p.shell("exec minictl compose down -v")...)
	l.Eventually(deployTime, func() error {
		if !strings.Contains(down.Output(), "shop_web  Removing") {
			return errf("%s", down.Output())
		}
		return nil
	})
	if err := down.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(down.Output(), "shop_db") {
		t.Errorf("the client was killed too late:\n%s", down.Output())
	}

	const leftovers = "minictl service ls -q; minictl ps -aq; minictl volume ls -q; minictl network ls -q -f name=shop"
	p.awaitMatch(l, h, leftovers, `^$`)
	p.run(h, 0, "minictl compose up -d")
}
