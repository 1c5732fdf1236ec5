package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// migrationFile has the three kinds of one-shot service: one that is waited for, a hook, and one that merely exits. Each logs its runs.
const migrationFile = `
x-app: &app
  image: busybox
  init: true
  environment: {V: "${V:-1}"}
  secrets: [key]
  volumes: ["data:/data"]
services:
  web:
    <<: *app
    command: httpd -f
    restart: always
    depends_on: {migrate: {condition: service_completed_successfully}}
    pre_start: [{command: [sh, -c, 'echo hook$$V >>/data/log']}]
    deploy: {update_config: {monitor: 1s}}
  migrate: {<<: *app, command: [sh, -c, 'echo migrate$$V >>/data/log; test $$V != bad']}
  seed: {<<: *app, command: [sh, -c, 'echo seed$$V >>/data/log']}
volumes: {data: {}}
secrets: {key: {external: true}}
`

func TestOnlyADeployRunsAMigration(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", migrationFile)
	p.run(h, 0, "echo one | minictl secret create key -")

	// wantRuns types commands, and compares the runs since its last call.
	wantRuns := func(want string, commands ...string) {
		t.Helper()
		for _, command := range commands {
			p.run(h, 0, command)
		}
		log := p.run(h, 0, "minictl compose exec -T web sh -c 'sort /data/log; : >/data/log'")
		if got := strings.Join(strings.Fields(log), " "); got != want {
			t.Errorf("%q has run %q, want %q", commands, got, want)
		}
	}
	const stop, startAll = "minictl compose stop", "minictl compose start"

	wantRuns("hook1 migrate1 seed1", "minictl compose create", startAll, "minictl compose wait seed")
	wantRuns("", "echo two | minictl secret update key -", stop, startAll)
	wantMatch(t, "the same files", p.run(h, 0, "minictl deploy"), "up to date")

	p.run(h, 1, "V=bad minictl deploy web")
	wantRuns("migratebad", stop, "minictl compose start web")

	wantRuns("hook2 migrate2 seed2", "V=2 minictl deploy")
	wantRuns("", "minictl stack rollback shop", "minictl compose scale web=1", "minictl compose run --rm -T web true")
	wantRuns("", stop, startAll, "minictl compose restart")
	wantRuns("migrate1 seed1", "minictl compose start migrate seed", "minictl compose wait seed")
	wantRuns("", "minictl compose rm -f migrate", "minictl compose run --rm -T web true")

	p.run(h, 0, "minictl stop shop-web-1 && echo three | minictl secret update key -")
	wantMatch(t, "a replica that was stopped by hand", p.run(h, 0, "minictl compose ps -q web"), `^$`)
	wantRuns("", startAll)
	wantMatch(t, "its secret", p.run(h, 0, "minictl compose exec -T web cat /run/secrets/key"), `^three\n$`)

	p.run(h, 0, "minictl compose down -t 0 && V=bad minictl compose create")
	p.run(h, 1, startAll)
	wantMatch(t, "a second start", p.run(h, 1, startAll+" 2>&1"), `web waits for migrate, .*\n +minictl compose -p shop start migrate`)
}
