package e2e

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// awaitMatch types a line until its output matches a pattern.
func (p *appFolder) awaitMatch(l *lab.Lab, h *lab.Host, line, pattern string) {
	p.t.Helper()
	l.Eventually(deployTime/3, func() error {
		if out := p.run(h, 0, line+" || true"); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s does not match %s:\n%s", line, pattern, out)
		}
		return nil
	})
}

// countingService counts its starts in a file outside any volume, and crashes at the second to sixth.
const countingService = `
services:
  web:
    image: busybox
    command: sh -c 'echo >> /starts; n=$$(wc -l < /starts); echo start $$n; case $$n in [2-6]) exit 1;; esac; exec sleep 1d'
    init: true
    deploy: {restart_policy: {delay: 10ms}, update_config: {monitor: 100ms}}
`

func TestReplicaKeepsFilesAndLog(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", countingService)
	p.run(h, 0, "minictl deploy")
	const logs = "minictl compose logs --no-log-prefix "
	wantMatch(t, "the log's limit", p.run(h, 0, "minictl inspect -f '{{.HostConfig.LogConfig}}' $(minictl compose ps -q)"), "max-size:10m")

	t.Log("a crash loop")
	p.awaitMatch(l, h, logs, "start 1")
	p.run(h, 0, "minictl compose exec -d web killall sleep")
	p.awaitMatch(l, h, logs, `^start 1\n(start [2-6]\n){5}start 7\n$`)
	p.run(h, 0, "minictl container prune -f")
	wantMatch(t, "after a prune", p.run(h, 0, logs), `^start 1\n(start [2-6]\n){5}start 7\n$`)
	wantMatch(t, "--tail", p.run(h, 0, logs+"--tail 3"), "^start 5\nstart 6\nstart 7\n$")
	p.awaitMatch(l, h, "minictl cluster status", "shop_web keeps failing")

	t.Log("stop and start")
	p.run(h, 0, "minictl compose stop && minictl compose start")
	p.awaitMatch(l, h, logs, "start 8")

	t.Log("a reboot")
	h.Halt()
	h.Boot()
	h.Daemon()
	p.awaitMatch(l, h, logs, "start 9")

	t.Log("a new container starts afresh")
	p.run(h, 0, "minictl compose up -d --force-recreate")
	p.awaitMatch(l, h, logs, "start 9\nstart 1\n$")
}

// The new service runs on a worker, which has nothing else of the stack.
func TestFailedReleaseKeepsItsLog(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, worker := start(t, l, "host1"), start(t, l, "host2")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, h, worker)

	const good = `
services:
  web:
    image: busybox
    command: sh -c 'echo first version; exec sleep 1d'
    init: true
    deploy: {placement: {constraints: [node.role==manager]}}
`
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", good)
	p.run(h, 0, "minictl deploy")

	p.write("password", "tulip-in-the-output")
	p.write("compose.yaml", good+`
  mailer:
    image: busybox
    command: sh -c 'echo the cause; seq 30; echo url $$(cat /run/secrets/password); touch /up; exec sleep 1d'
    init: true
    secrets: [password]
    healthcheck: {test: "until test -e /up; do :; done; cat /run/secrets/password; false", interval: 100ms, retries: 1}
    deploy: {placement: {constraints: [node.role==worker]}}
secrets: {password: {file: password}}
`)
	const command = "minictl stack logs --release 2 shop"
	wantMatch(t, "the deploy", p.run(h, 1, "minictl deploy"),
		`(?s)on host2: its health check fails\n.*url tulip.*health check failed: tulip.*rolled back.*\n  `+command)

	p.awaitMatch(l, worker, "minictl ps -aq", "^$")
	wantMatch(t, "the failed release", p.run(h, 0, command), `^mailer-1 +\| the cause\n`)
	wantMatch(t, "the removed service", p.run(h, 0, "minictl compose logs mailer"), "the cause")
	wantMatch(t, "the release before", p.run(h, 0, "minictl compose logs --release 1"), `^web-1 +\| first version\n$`)

	p.run(h, 1, "(minictl stack history shop; minictl cluster status) | grep tulip")
	if len(clusterFilesWith(t, h, storedForms("shop_mailer has failed")...)) == 0 {
		t.Error("the search does not find a text that is stored")
	}
	wantNotStored(t, h, storedForms("tulip-in-the-output")...)
}

// storedForms returns a text, plain and in base64 at any offset.
func storedForms(text string) []string {
	forms := []string{text}
	for offset := range 3 {
		part := text[offset:]
		forms = append(forms, base64.StdEncoding.EncodeToString([]byte(part[:len(part)/3*3])))
	}
	return forms
}

func TestOutOfMemoryIsNamed(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web: &limited
    image: busybox
    command: sh -c 'until rm /eat 2>/dev/null; do sleep 0.2; done; exec dd if=/dev/zero of=/dev/null bs=100M count=1'
    init: true
    restart: always
    mem_limit: 20m
    memswap_limit: 20m
  pool:
    <<: *limited
    command: sh -c 'while sleep 3; do dd if=/dev/zero of=/dev/null bs=100M count=1; done'
`)
	p.run(h, 0, "minictl deploy && minictl compose exec -d web touch /eat")
	p.awaitMatch(l, h, "minictl compose ps web", "Up .*, out of memory .* ago")
	wantMatch(t, "service ps", p.run(h, 0, "minictl service ps shop_web"), `"out of memory \(exit code 137\)"`)
	p.awaitMatch(l, h, "minictl cluster status", "shop_pool keeps running out of memory")

	p.run(h, 0, "minictl compose down")
	p.awaitMatch(l, h, "minictl ps -aq; ls /var/lib/minictl/log-archive", "^$")
}

// The replica runs on a worker, so that its record has to come from another host.
func TestSingleCrashIsRecorded(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, worker := start(t, l, "host1"), start(t, l, "host2")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, h, worker)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    command: sh -c 'until rm /crash 2>/dev/null; do sleep 0.1; done; echo error-in-the-output | tr a-z A-Z; seq 20; exit 3'
    init: true
    restart: always
    deploy: {placement: {constraints: [node.role==worker]}, update_config: {monitor: 100ms}}
`)
	p.run(h, 0, "minictl deploy && minictl compose exec -d web touch /crash")
	p.awaitMatch(l, h, "minictl compose ps 2>&1", `(?s)Up .*, exited \(3\) .* ago.*compose.* ps --exits web\n`)
	wantMatch(t, "service ps", p.run(h, 0, "minictl service ps --no-trunc shop_web"), `Running .*"exited \(3\) .* ago"`)

	t.Log("a requested stop is no such exit, and the record outlasts the container")
	p.run(worker, 0, "minictl stop $(minictl ps -q)")
	p.awaitMatch(l, h, "minictl cluster status", `(?s)a user has stopped shop_web.1 on host2.*minictl .*start`)
	p.run(h, 0, "minictl compose up -d --force-recreate")
	const record = `shop_web.1 on host2 exited with code 3\n +\| ERROR-IN-THE-OUTPUT\n( +\| \d+\n){20}$`
	for _, command := range []string{"compose ps --exits", "cluster status --history", "cluster stats shop_web"} {
		wantMatch(t, command, p.run(h, 0, "minictl "+command), record)
	}

	wantMatch(t, "the charts' marks", p.run(h, 0, "minictl cluster stats --format json shop_web"), `"Kind":"exit"`)
	wantNotStored(t, h, storedForms("ERROR-IN-THE-OUTPUT")...)
}
