package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestClosedNetwork closes an overlay under a worker's container: that is cut off, others are refused, and tasks still serve.
func TestClosedNetwork(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	manager.MustMinictl("network", "create", "-d", "overlay", "ov")
	manager.MustMinictl("run", "-d", "--name", "client", "--network", "ov", "busybox", "sleep", "600")
	worker.MustMinictl("run", "-d", "--name", "own", "--network", "ov", "busybox", "sleep", "600")
	ping := []string{"exec", "client", "ping", "-c1", "-W5", "own"}
	manager.MustMinictl(ping...)

	bars := func(want bool) {
		t.Helper()
		l.Eventually(soon, func() error {
			if rules := manager.MustRun("nft", "list", "chain", "inet", "minictl", "input"); strings.Contains(rules, "@barred") != want {
				return errf("the worker's packets are dropped: %v\n%s", !want, rules)
			}
			return nil
		})
	}

	_, warning, _ := manager.Minictl("network", "update", "--workers=false", "ov")
	wantMatch(t, "update", warning, `^WARNING: own on host2 keeps running, but is cut off`)
	bars(true)
	if out := manager.MustMinictl("network", "inspect", "-f", "{{range .Containers}}{{.Name}} {{end}}", "ov"); out != "client \n" {
		t.Errorf("on the closed network: %s", out)
	}

	_, refusal, code := worker.Minictl("run", "--rm", "--network", "ov", "--label", "com.docker.swarm.task=", "busybox", "true")
	wantMatch(t, "run", itoa(code)+" "+refusal, `^125 .*network ov is closed to workers' own containers`)

	manager.MustMinictl("service", "create", "-q", "--name", "web", "--network", "ov", "--constraint", "node.hostname==host2", "-p", "8080:80",
		"--init", "busybox", "httpd", "-f", "-h", "/etc")
	l.Eventually(soon, func() error { // until it listens
		if _, errOut, code := manager.Minictl("exec", "client", "timeout", "5", "wget", "-qO-", "http://web/hostname"); code != 0 {
			return errf("the worker's task: code %d: %s", code, errOut)
		}
		return nil
	})
	fetch(t, manager, "http://"+manager.Addr().String()+":8080/hostname")
	bars(false)

	manager.MustMinictl("network", "update", "--workers=true", "ov")
	l.Eventually(soon, func() error {
		if _, errOut, code := manager.Minictl(ping...); code != 0 {
			return errf("after opening the network: %s", errOut)
		}
		return nil
	})
}
