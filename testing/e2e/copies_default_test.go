package e2e

import (
	"regexp"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// Each host of the lab has its own /run/media.
const undecidedShop = sleeper + `services:
  db: {<<: *app, volumes: ["rows:/rows", "cache:/cache"]}
  web: {<<: *app, volumes: ["/run/media/uploads:/uploads"]}
volumes: {rows: {}, cache: {x-copies: false}}
`

// TestDefaultCopiesSurviveALostHost loses the host of a volume and of a directory, for which nobody has asked for copies.
func TestDefaultCopiesSurviveALostHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	line := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(line...)
	h3.MustMinictl(line...)
	awaitAllVoting(t, l, h1)

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", undecidedShop)
	sh(h2, "mkdir -p /run/media/uploads")
	p.run(h1, 0, `set -e
		for host in host1 host3; do minictl node update --availability pause $host; done
		minictl deploy --home host2
		for host in host1 host3; do minictl node update --availability active $host; done
		minictl service exec shop_db sh -c 'printf 1 >/rows/f'
		minictl service exec shop_web sh -c 'printf 2 >/uploads/f'`)

	l.Eventually(2*time.Minute, func() error {
		copies := h1.MustMinictl("volume", "copies")
		if len(regexp.MustCompile(`shop_(rows|uploads-\w+) +host2 .* ago +host[13] .*every \w+ \(default\)`).FindAllString(copies, -1)) != 2 {
			return errf("the copies are:\n%s", copies)
		}
		return nil
	})
	wantMatch(t, "the status", h1.MustMinictl("cluster", "status"), `Newest copy of shop_cache: none`)

	h2.Halt()
	awaitPrinted(l, h1, "node ls", `host2 +Down`)
	wantMatch(t, "the evacuation", p.run(h1, 0, "minictl node evacuate --force --empty host2"), `No service needs host2`)
	wantMatch(t, "the data", p.run(h1, 0, "minictl service exec shop_db cat /rows/f && minictl service exec shop_web cat /uploads/f"), `^12$`)
}
