package e2e

import (
	"fmt"
	"regexp"
	"testing"

	"github.com/minictl/minictl/testing/lab"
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
	p.run(h, 0, "minictl kill $(minictl compose ps -q)")
	p.awaitMatch(l, h, logs, "start 7")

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
