package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// busyShop has no restart policies. Its worker finishes its job only when web, which must still run then, says so.
const busyShop = `x-app: &app
  image: busybox
  command: sleep 3600
  stop_signal: SIGKILL
  deploy: {update_config: {monitor: 100ms}}
  healthcheck: {test: "true", interval: 1s}
services:
  web: {<<: *app, command: httpd -f, ports: ["8080:80"], volumes: ["uploads:/uploads"]}
  worker:
    <<: *app
    command: sh -c 'trap "touch /uploads/stopping; until test -e /uploads/done; do sleep 0.1; done; exit" TERM; sleep 3600 & wait'
    stop_signal: SIGTERM
    stop_grace_period: 5m
    volumes: ["uploads:/uploads"]
  plain: {<<: *app, depends_on: {migrate: {condition: service_completed_successfully}}}
  idle: {<<: *app}
  migrate: {image: busybox, command: sh -c 'echo ran >>/uploads/migrations', volumes: ["uploads:/uploads"]}
volumes: {uploads: {}}
`

func TestEvacuationOfABusyHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2, h3 := start(t, l, "host1"), start(t, l, "host2"), start(t, l, "host3")
	line := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(line...)
	h3.MustMinictl(line...)
	awaitAllVoting(t, l, h1)
	p := newAppFolder(t, "app")
	p.write("compose.yaml", busyShop)
	p.run(h1, 0, `set -e
		minictl run --rm -v data:/data busybox sh -c 'echo old >/data/rows'
		minictl volume copy data host2
		minictl run --rm -v data:/data busybox sh -c 'echo new >/data/rows'
		minictl volume copy data host2 --every 1h
		for host in host1 host3; do minictl node update --availability pause $host; done
		minictl deploy
		minictl service create -d --name dump --mode replicated-job busybox sh -c 'until test -e /done; do sleep 0.1; done'
		until minictl service exec dump true; do sleep 0.1; done
		minictl --node host2 stop $(minictl --node host2 ps -q --filter label=com.docker.compose.service=idle)
		until test -z "$(minictl service ps -q --filter desired-state=running app_idle)"; do sleep 0.1; done
		for host in host1 host3; do minictl node update --availability active $host; done`)

	const state = "minictl node inspect -f '{{json .Spec}}' host2; minictl service volumes; " +
		"minictl volume copies data --format '{{.ID}} {{.KeptOn}}'"
	before := p.run(h1, 0, state)
	wantMatch(t, "the plan", p.run(h1, 0, "minictl node evacuate --dry-run host2"),
		`(?s)wait +for the run of dump\n +move +app_uploads to host\d, which restarts app_web.1, app_worker.1\n`+
			` +drain +host2, which moves app_plain\n +hand on +2 copies \(1 taken by hand\) of data to host3`)
	if after := p.run(h1, 0, state); after != before {
		t.Errorf("the dry run has changed\n%sto\n%s", before, after)
	}

	out := p.run(h1, 0, `touch out
		minictl node evacuate --force host2 >out 2>&1 &
		until grep -q 'Waiting for the run of dump' out; do sleep 0.1; done
		minictl service exec dump touch /done
		until minictl service exec app_web test -e /uploads/stopping; do sleep 0.1; done
		minictl service exec app_web touch /uploads/done
		wait $!; code=$?; cat out; exit $code`)
	wantMatch(t, "the result", out, `No service needs host2 any more`)
	wantMatch(t, "the host's containers", p.run(h1, 0, "minictl --node host2 ps -q"), `^$`)
	wantMatch(t, "the job", p.run(h1, 0, "minictl service ps --format '{{.CurrentState}}' dump"), `^Complete[^\n]*\n$`)
	h1.MustMinictl("service", "exec", "app_plain", "true")
	wantMatch(t, "the migrations", p.run(h1, 0, "minictl service exec app_web cat /uploads/migrations"), `^ran\n$`)
	wantMatch(t, "the stopped replica", p.run(h1, 0, "minictl service ps -q --filter desired-state=running app_idle"), `^$`)

	h2.MustMinictl("cluster", "leave")
	ids := strings.Fields(p.run(h1, 0, "minictl volume copies data --format '{{.ID}}'"))
	restore := "minictl volume restore --force data --at " + ids[len(ids)-1] + " && minictl run --rm -v data:/data busybox cat /data/rows"
	wantMatch(t, "the copy that was taken by hand", p.run(h1, 0, restore), `\nold\n$`)
	wantMatch(t, "the next copy", p.run(h1, 0, "minictl volume copy data"), `Copied data to host3`)
}
