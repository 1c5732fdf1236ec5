package e2e

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// ordinaryShop has no x-copies but one opt-out. Its image is in a private registry.
const ordinaryShop = `x-app: &app
  image: ${REGISTRY}/shop:1
  command: sleep 3600
  restart: always
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}}
services:
  db: {<<: *app, volumes: ["rows:/rows", /anonymous, "cache:/cache", "./uploads:/uploads", "/etc/localtime:/etc/localtime"]}
  agent: {<<: *app, deploy: {mode: global, update_config: {monitor: 100ms}}, volumes: ["state:/state"]}
  paused: {<<: *app, volumes: ["drafts:/drafts"]}
  migrate: {<<: *app, restart: "no", command: "sh -c 'printf 7 >/log/f'", volumes: ["log:/log"]}
  media:
    <<: *app
    depends_on: {migrate: {condition: service_completed_successfully}}
    volumes:
      - ${MEDIA}:/media
      - ./app.conf:/app.conf
volumes: {rows: {}, state: {}, drafts: {}, log: {}, cache: {x-copies: false}}
`

// TestBackupHasEverything restores an ordinary compose file's data and image on a server that cannot use the registry.
func TestBackupHasEverything(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	h := o.newCluster(l, "host1")
	registry := labRegistry(t, l, h) // no other host trusts its certificate

	p, media := newAppFolder(t, "shop"), t.TempDir()
	p.write("compose.yaml", ordinaryShop)
	p.write(".env", "REGISTRY="+registry+"\nMEDIA="+media+"\n")
	p.write("app.conf", "")
	p.run(h, 0, `. ./.env && minictl run --name base busybox sh -c 'printf 1 >/origin' && minictl commit base $REGISTRY/shop:1 &&
		minictl login -u joe -p secret $REGISTRY && minictl push $REGISTRY/shop:1 && minictl rm base && minictl rmi $REGISTRY/shop:1 &&
		minictl deploy --with-registry-auth && x="minictl service exec" &&
		$x shop_db sh -c 'printf 2 >/rows/f; printf 3 >/anonymous/f; printf 4 >/uploads/f' &&
		$x shop_media sh -c 'printf 8 >/media/f' &&
		$x shop_agent sh -c 'printf 5 >/state/f' && $x shop_paused sh -c 'printf 6 >/drafts/f' && minictl compose stop paused`)
	const listContainers = "minictl ps -q --filter name=shop_db --filter name=shop_media"
	containers := p.run(h, 0, listContainers)

	o.typeOn(h, 0, `/shop/uploads +host1 +\d.*shop_rows +host1 +\d.*images: 1 +\d.*lack \S*app.conf.*Created`, o.initArgs("--every 0")...)
	o.typeOn(h, 1, `shop_cache: its services exclude it.*Saved backup.*source: ./app.conf, target: /app.conf, x-copies: false`, "backup now")
	o.typeOn(h, 1, `source: ./app.conf, target: /app.conf, x-copies: false`, "cluster status --check")

	const excluded = "{type: bind, source: ./app.conf, target: /app.conf, x-copies: false}"
	p.write("compose.yaml", strings.Replace(ordinaryShop, "./app.conf:/app.conf", excluded, 1))
	p.run(h, 0, "minictl deploy --with-registry-auth && minictl compose stop paused")
	if status, _, _ := h.Minictl("cluster", "status"); strings.Contains(status, "backups lack") {
		t.Errorf("after the choice:\n%s", status)
	}
	wantMatch(t, "the containers", p.run(h, 0, listContainers), "^"+containers+"$")

	t.Log("a project's directory is restored in place, and stays in the backups if it is replaced by hand")
	const restoreUploads = "minictl backup restore --force $(minictl volume ls -q --filter name=uploads)"
	wantMatch(t, "the upload", p.run(h, 0, "printf lost >uploads/f && "+restoreUploads+" && cat uploads/f"), `\n4$`)
	p.run(h, 0, "minictl compose stop db")
	p.run(h, 0, "rm -r uploads && mkdir uploads && printf 44 >uploads/f && minictl compose start db && minictl backup now")

	h.Halt()
	if err := errors.Join(os.RemoveAll(p.dir), os.RemoveAll(media)); err != nil {
		t.Fatal(err)
	}
	fresh := o.newCluster(l, "fresh")
	o.typeOn(fresh, 0, `another cluster`, o.initArgs("--every 0")...)
	o.typeOn(fresh, 0, `shop_db.1 waits for its volume shop_cache.*Restored backup`, "backup restore --force")
	o.run(fresh, 0, "minictl service bind --empty shop_db.1 fresh")
	awaitPrinted(l, fresh, "service ls", `shop_db +replicated +1/1`)
	wantMatch(t, "the data", o.run(fresh, 0, `minictl service exec shop_db cat /origin /rows/f /anonymous/f /uploads/f &&
		minictl service exec shop_agent cat /state/f && minictl run --rm -v shop_drafts:/a -v shop_log:/b busybox cat /a/f /b/f`), `^12344567$`)
	wantMatch(t, "the host's directory", o.run(fresh, 0, "cat "+media+"/f"), `^8$`)

	o.run(fresh, 0, "minictl backup now && minictl compose -p shop down -t 0")
	o.typeOn(fresh, 0, `shop_uploads-\w+: Saved.*Saved backup`, "backup now")
}

// TestLossOfTheFirstHost loses the host that has the backups' directory, and the only tag of a base image.
func TestLossOfTheFirstHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	o := newOffsite(t)
	h1, h2 := pair(t, l)
	h3 := start(t, l, "host3")
	h3.MustMinictl(append(joinArgs(t, h1), h1.Addr().String())...)
	awaitPrinted(l, h1, "node ls", `(?s)voter.*voter.*voter`)
	installRestic(t, h1)
	o.typeOn(h1, 0, `Created`, o.initArgs("--every 0")...)

	const base = "localhost:5999/base:1" // no registry listens there
	o.run(h1, 0, "minictl run --name base busybox sh -c 'echo loaded >/origin' && minictl commit base "+base+
		" && minictl service create --name db --constraint node.hostname==host2 "+base+" sleep 3600")
	h1.Halt()
	awaitPrinted(l, h2, "node ls", `host1 +Down`)
	l.Eventually(patient, func() error {
		if _, errs, code := h2.Minictl("node", "rm", "--force", "host1"); code != 0 {
			return errf("no new leader yet: %s", errs)
		}
		return nil
	})

	p := newAppFolder(t, "web")
	p.write("Dockerfile", "FROM "+base+"\nLABEL built=yes\n")
	wantMatch(t, "the build", p.run(h3, 0, "minictl build -q -t web . && minictl run --rm web cat /origin"), `\nloaded\n$`)
	o.typeOn(h2, 1, `directory of host1, which\s+was\s+removed`, "cluster status --check")
}
