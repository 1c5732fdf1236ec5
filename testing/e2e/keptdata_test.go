package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// keptFile has a database that writes its version into its data, and refuses data of a later one. It migrates until the folder gate
// has a file named after its version.
const keptFile = `
services:
  db:
    image: db:${DB}
    command:
      - sh
      - -c
      - |
        test $$(cat /data/format || echo 0) -le ${DB} || exit 1
        echo ${DB} >/data/format
        echo start ${DB} >>/data/log
        until test -e /gate/${DB}; do usleep 50000; done
        touch /tmp/ready
        exec sleep 1d
    healthcheck: {test: "test -e /tmp/ready", interval: 100ms, retries: 1, start_period: 1s}
    volumes: ["data:/data", "${GATE}:/gate:ro"]
    init: true
    restart: always
    deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
  web:
    image: busybox
    command: ${WEB:-sleep} 1d
    init: true
    restart: always
    depends_on: {db: {condition: service_healthy}}
    deploy: {update_config: {monitor: 100ms}, rollback_config: {monitor: 100ms}}
volumes:
  data: {x-copies: {every: 24h}}
`

// deployKeptFile deploys version 1 of keptFile, and returns a function that lets a version finish its migration.
func deployKeptFile(t *testing.T) (h *lab.Host, p *appFolder, finish func(version string)) {
	t.Helper()
	h, _ = pair(t, lab.New(t))
	h.MustMinictl("tag", "busybox", "db:1")
	h.MustMinictl("tag", "busybox", "db:2")

	p = newAppFolder(t, "shop")
	finish = func(version string) { p.write("gate/"+version, "") }
	p.write("compose.yaml", keptFile)
	p.write(".env", "GATE="+filepath.Join(p.dir, "gate")+"\nDB=2\n")
	finish("1")
	p.run(h, 0, "DB=1 minictl deploy")
	return h, p, finish
}

const readKeptLog = "minictl compose exec -T db cat /data/log"

func TestRollbackDoesNotDowngrade(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h, p, finish := deployKeptFile(t)
	finish("2")

	out := p.run(h, 1, "WEB=typo minictl deploy 2>&1")
	wantMatch(t, "the last lines", out, `rolled back, except for shop_db\nWARNING: shop_db keeps the image db:2`)
	if strings.Contains(out, "stack rollback") {
		t.Errorf("the deploy suggests a downgrade:\n%s", out)
	}

	wantMatch(t, "the next failure", p.run(h, 1, "WEB=slip minictl deploy 2>&1"), `The stack was rolled back\n`)
	wantMatch(t, "the database's starts", p.run(h, 0, readKeptLog), `^start 1\nstart 2\n$`)
	wantMatch(t, "a user's rollback", p.run(h, 0, "minictl stack rollback --dry-run --to 1 shop"), `if that is a downgrade`)
}

func TestMigrationOutlastsItsDeploy(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h, p, finish := deployKeptFile(t)

	// A service that fails once the migration is under way ends the deploy.
	p.write("failing.yaml", "services: {check: {image: busybox, "+
		"command: sh -c 'until grep -q 2 /data/format; do usleep 50000; done; exit 1', "+
		"volumes: ['data:/data:ro'], depends_on: [db], deploy: {mode: replicated-job, restart_policy: {condition: none}}}}")
	const failingDeploy = "minictl deploy -f compose.yaml -f failing.yaml 2>&1"
	out := p.run(h, 1, failingDeploy)
	wantMatch(t, "the last lines", out,
		`(?s)except for shop_db\n.*shop_db is still starting.*  minictl service logs -f shop_db\n.*  minictl deploy\n`)

	// The way back works as it is printed.
	_, wayBack, _ := strings.Cut(out, "To interrupt it and go back, with its data")
	commands := regexp.MustCompile(`(?m)^  minictl .*`).FindAllString(strings.Split(wayBack, "To read")[0], -1)
	p.run(h, 0, "set -e\nyes | "+strings.Join(commands, "\nyes | "))
	wantMatch(t, "the starts after going back", p.run(h, 0, readKeptLog), `^start 1\nstart 1\n$`)

	p.run(h, 1, failingDeploy)
	finish("2")
	p.run(h, 0, "minictl deploy")
	wantMatch(t, "the starts after waiting", p.run(h, 0, readKeptLog), `^start 1\nstart 1\nstart 2\n$`)
}

// schedulerFile has two services that log when they start and stop. Only api listens.
const schedulerFile = `
services:
  beat: &program
    image: busybox
    command: sh -c 'trap "echo stop; exit" TERM; echo start; $$LISTEN; sleep 1d & wait'
    environment: {VERSION: "${VERSION:-1}", LISTEN: "true"}
    restart: always
    deploy: {update_config: {monitor: 200ms}}
  api:
    <<: *program
    environment: {VERSION: "${VERSION:-1}", LISTEN: httpd -p 80}
    healthcheck: {test: "pidof httpd", interval: 100ms, start_period: 1m}
`

func TestSchedulerNeverRunsTwice(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h, _ := pair(t, l)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", schedulerFile)
	p.run(h, 0, "minictl deploy")

	plan := p.run(h, 0, "VERSION=2 minictl deploy")
	wantMatch(t, "the plan", plan, `service shop_beat\n.*VERSION\n +stops first, because it listens on no port`)
	p.run(h, 0, "minictl service restart shop_beat shop_api")

	for service, want := range map[string]string{"beat": "start stop start stop start", "api": "start start stop start stop"} {
		l.Eventually(patient, func() error {
			out := p.run(h, 0, "minictl compose logs -t --no-log-prefix "+service+" | sort | cut -d' ' -f2")
			if got := strings.Join(strings.Fields(out), " "); got != want {
				return errf("%s has logged %q, want %q", service, got, want)
			}
			return nil
		})
	}
}
