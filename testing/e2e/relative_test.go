package e2e

import (
	"crypto/rand"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestFilesOfAProject follows a large directory, a live one and a generated secret, from the server and from elsewhere.
func TestFilesOfAProject(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  init: {image: busybox, command: [sh, -c, "[ -s /out/password ] || printf tulip > /out/password"], volumes: ["./secrets:/out"]}
  db: {image: busybox, command: sleep 1d, secrets: [password], volumes: ["./music:/music:ro"], `+quickService+`,
    depends_on: {init: {condition: service_completed_successfully}}}
  web: {image: busybox, command: sleep 1d, init: true, volumes: ["./public:/w:ro"], deploy: {mode: global, update_config: {monitor: 1ms}}}
secrets: {password: {file: secrets/password}}
`)
	noise := make([]byte, 1500_000)
	rand.Read(noise)
	p.write("public/video", string(noise))
	p.write("public/page", "first ")
	p.write("public/pages/old", "old")
	p.write("music/a", "a")
	p.write("secrets/password", "")

	minictl := func(args string) string { return p.run(manager, 0, "minictl "+args) }
	const show = "cat /w/page; ls /w/pages; wc -c < /w/video"
	wantSite := func(want string) {
		t.Helper()
		for _, h := range []*lab.Host{manager, worker} {
			// A deploy does not wait for the old replica to end.
			newest := lines(h.MustMinictl("ps", "-q", "--filter", "name=shop.web"))[0]
			wantMatch(t, "the site", h.MustMinictl("exec", newest, "sh", "-c", show), "^"+want+"1500000\n$")
			awaitPrinted(l, h, "ps -q --filter name=shop.web", "^"+newest+"\n$")
		}
	}

	wantMatch(t, "a dry run", minictl("deploy --dry-run"), `upload +1.5MB of ./public`)
	wantMatch(t, "the first deploy", minictl("deploy"), `Uploading 1.5MB of ./public`)
	wantSite("first old\n")
	p.write("music/b", "b")
	wantMatch(t, "db", minictl("service exec shop_db cat /run/secrets/password /music/a /music/b"), "^tulipab$")

	p.write("public/page", "second ")
	p.run(manager, 0, "rm public/pages/old")
	wantMatch(t, "an edit", minictl("deploy"), `Uploading 7B of ./public`)
	wantSite("second ")
	wantMatch(t, "no edit", minictl("deploy"), `Plan for shop: no changes`)
	wantMatch(t, "a one-off", minictl("compose run --rm -T web cat /w/page"), `second `)

	manager.MustMinictl("image", "prune", "--all", "--force")
	minictl("stack rollback shop")
	wantSite("first old\n")

	// With another host as the home, this folder is on no server, like a laptop's.
	p.write("secrets/password", "")
	minictl("deploy --confirm away -p away --home host2 db")
	wantMatch(t, "db, from elsewhere", minictl("service exec away_db cat /run/secrets/password"), "^tulip$")
	wantMatch(t, "no edit, from elsewhere", minictl("deploy -p away db"), `Plan for away: no changes`)

	minictl("stack rm shop")
	for _, h := range []*lab.Host{manager, worker} {
		l.Eventually(deployTime, func() error {
			if mounts := p.run(h, 0, "cat /proc/mounts"); strings.Contains(mounts, "/image-") {
				return errf("an image is still mounted:\n%s", mounts)
			}
			return nil
		})
	}
}
