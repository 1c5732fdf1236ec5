package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestConstrainedServiceKeepsItsDirectory loses the host of a service whose constraint allows another.
func TestConstrainedServiceKeepsItsDirectory(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	for _, h := range []*lab.Host{h1, h2} {
		mountNewDisk(h, "/run/db")
	}
	p := newAppFolder(t, "app")
	p.write("compose.yaml", sleeper+`services:
  db:
    <<: *app
    volumes: [{type: bind, source: /run/db, target: /data, x-copies: {every: 10s}}]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.role==manager]}}
  web:
    <<: *app
    volumes: [{type: bind, source: /run/media/files, target: /data, x-copies: false}]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.role==manager]}}
  wiki:
    <<: *app
    volumes: [/run/media/wiki:/data]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.role==manager]}}
`)
	sh(h2, "echo rows >/run/db/f && mkdir -p /run/media/files /run/media/wiki && echo pages >/run/media/wiki/f")
	p.run(h1, 0, "minictl deploy --home host2")
	serviceSays(l, h1, "rows\n", "app_db", "cat /data/f")
	awaitPrinted(l, h1, "volume copies", `app_db-\w+ +host2 +.* ago +host1`)
	awaitPrinted(l, h1, "volume copies", `app_wiki-\w+ +host2 +.* ago +host1`)
	wantMatch(t, "a live host", p.run(h1, 1, "minictl node evacuate --force host2 2>&1"), `/run/media/files cannot be moved while in use`)

	h2.Halt()
	awaitPrinted(l, h1, "service ps --no-trunc app_web", `/run/media/files is on host2, which is down`)
	awaitPrinted(l, h1, "cluster status", `minictl node evacuate host2`)
	wantMatch(t, "the plan", p.run(h1, 0, "minictl node evacuate --force --empty host2"), `EMPTY +/run/media/files`)
	serviceSays(l, h1, "rows\n", "app_db", "cat /data/f")
	serviceSays(l, h1, "pages\n", "app_wiki", "cat /data/f")
	wantMatch(t, "the next deploy", p.run(h1, 0, "minictl deploy"), `up to date`)
}

// TestImageMovesItsVolume updates a stack and one of Swarm's services to an image with another VOLUME.
func TestImageMovesItsVolume(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "app")
	p.write("compose.yaml", sleeper+`services:
  db: {<<: *app, image: db, build: ., volumes: [data:/pg/data]}
volumes: {data: {}}
`)
	p.write("Dockerfile", "FROM busybox\nVOLUME /pg/data\n")
	p.run(h, 0, `minictl deploy && minictl build -t pg:17 . &&
		minictl service create -d --name plain --stop-signal KILL --update-monitor 100ms pg:17 sleep 3600`)
	for _, service := range []string{"app_db", "plain"} {
		serviceSays(l, h, "1\n", service, "echo 1 | tee /pg/data/rows")
	}
	p.run(h, 0, "minictl service update -d --env-add NEW=1 plain")
	serviceSays(l, h, "1 1\n", "plain", "echo $NEW $(cat /pg/data/rows)")

	p.write("Dockerfile", "FROM busybox\nVOLUME /pg\n")
	wantMatch(t, "deploy", p.run(h, 1, "minictl deploy 2>&1"), `(?s)moved that VOLUME to /pg,.*--switch-storage=db:/pg/data`)
	p.run(h, 0, "minictl deploy --switch-storage=db:/pg/data && minictl build -t pg:18 .")
	wantMatch(t, "update", p.run(h, 1, "minictl service update -d --image pg:18 plain 2>&1"), `moved that VOLUME to /pg,.*--switch-storage`)
	p.run(h, 0, "minictl service update -d --image pg:18 --switch-storage plain")
}
