package e2e

import (
	"strings"
	"sync"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestLeavingHostsReplica has a worker leave slowly. Its replica must not fail, and must move to the other host at the first try.
func TestLeavingHostsReplica(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)

	manager.MustMinictl("network", "create", "-d", "overlay", "shop")
	createReplicas(t, manager, "--name web --replicas 2 --network shop --restart-delay 0s --stop-grace-period 1s", "httpd -f")
	const tasks = "service ps --no-trunc --format {{.Node}}:{{.CurrentState}}:{{.Error}} web"
	awaitPrinted(l, manager, tasks, `host2:Running`)
	worker.MustMinictl(strings.Fields("run -d --name slow --network shop --stop-timeout 600 busybox sleep 6000")...)

	var wg sync.WaitGroup
	defer wg.Wait()
	defer worker.Minictl("kill", "slow")
	wg.Go(func() {
		if _, errOut, code := worker.Minictl("cluster", "leave", "--force"); code != 0 {
			t.Errorf("leave: %s", errOut)
		}
	})

	awaitPrinted(l, manager, tasks, `(?s)host1:Running.*host1:Running`)
	out := manager.MustMinictl(strings.Fields(tasks)...)
	wantMatch(t, "the stopped replica", out, `host2:Shutdown.*its host is leaving the cluster`)
	if strings.Count(out, "host2:") != 1 {
		t.Errorf("the leaving host has got another replica:\n%s", out)
	}
}
