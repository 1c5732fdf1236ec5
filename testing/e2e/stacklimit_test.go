package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// wantStackCgroup compares some control files of acme's cgroup, which have other names in each version.
func wantStackCgroup(t *testing.T, h *lab.Host, v1, v2, want string) {
	t.Helper()
	script := byCgroup(`for f in `+v1+`; do cat /sys/fs/cgroup/${f%%.*}/minictl/acme.stack/$f; done`,
		`cd /sys/fs/cgroup/minictl/acme.stack && cat `+v2)
	if got := strings.Join(strings.Fields(h.MustRun("sh", "-c", script)), " "); got != want {
		t.Errorf("acme's cgroup has %q in %s, want %q", got, byCgroup(v1, v2), want)
	}
}

// TestStackLimitSparesNeighbours fills a project's memory from two containers, of which each alone would fit, and then with Redis.
func TestStackLimitSparesNeighbours(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	shop, acme := newAppFolder(t, "shop"), newAppFolder(t, "acme")
	shop.write("compose.yaml", quickServer+"services: {web: *server}")
	acme.write("compose.yaml", quickServer+"services: {a: {<<: *server, cpus: 0.9}, b: *server}")
	shop.run(h, 0, "minictl deploy")
	acme.run(h, 0, "minictl deploy")
	containers := h.MustMinictl("ps", "-q")

	wantMatch(t, "the answer", acme.run(h, 0, "minictl stack limit acme --memory 96m --cpus 0.8 --pids 100"),
		`is limited to 96MiB of memory, 0.8 CPUs, 100 processes on each host`)
	wantStackCgroup(t, h, "memory.limit_in_bytes memory.memsw.limit_in_bytes cpu.cfs_quota_us pids.max", "memory.max memory.swap.max cpu.max pids.max",
		byCgroup(fmt.Sprint("100663296 ", 100663296+os.Getpagesize(), " 80000 100"), "100663296 0 80000 100000 100"))

	// dd keeps its buffer for as long as nobody reads the pipe.
	const fill = "dd if=/dev/zero bs=60M | { head -c1 >/dev/null; touch /full; sleep inf; }"
	containerOf := func(service string) string {
		return strings.TrimSpace(h.MustMinictl("ps", "-q", "-f", "name="+service))
	}
	h.MustMinictl("exec", "-d", containerOf("acme_a"), "sh", "-c", fill)
	h.MustMinictl("exec", containerOf("acme_a"), "sh", "-c", "until [ -e /full ]; do sleep 0.1; done")
	wantMatch(t, "a limit below the use", acme.run(h, 1, "minictl stack limit acme --memory 32m"), `(?s)would kill .* --confirm acme`)

	h.MustMinictl("exec", "-d", containerOf("acme_b"), "sh", "-c", fill)
	awaitStatus(l, h, `(?s)acme has reached its limit of 96MiB of memory on host1.*minictl stack limit acme --memory 192m`)
	if status, _, _ := h.Minictl("cluster", "status"); strings.Contains(status, "has run out of memory") {
		t.Errorf("the status blames the host:\n%s", status)
	}
	h.MustMinictl("service", "exec", "shop_web", "wget", "-qO-", "web/passwd")
	if got := h.MustMinictl("ps", "-q"); got != containers {
		t.Errorf("the containers are %q, want still %q", got, containers)
	}

	acme.run(h, 0, "minictl stack limit acme --memory 0")
	awaitStatus(l, h, `All is well`)

	// Redis without maxmemory grows until it is killed.
	h.MustMinictl("load", "-q", "-i", filepath.Join(imageDir(t), "servers", "redis-server.tar"))
	neighbour := containerOf("shop_web")
	acme.write("compose.yaml", quickServer+"services: {cache: {image: redis-server}}")
	acme.run(h, 0, "minictl deploy --prune && minictl stack limit acme --memory 96m --confirm acme")
	cache := containerOf("acme_cache")
	h.MustMinictl("exec", "-d", cache, "sh", "-c", `until yes "RPUSH queue $(seq -s, 5000)" | nc 127.0.0.1 6379; do sleep 0.1; done`)
	wantMatch(t, "the end of Redis", h.MustMinictl("wait", cache), `^137\n$`)
	h.MustMinictl("exec", neighbour, "wget", "-qO-", "web/passwd")

	acme.run(h, 0, "minictl compose down")
	l.Eventually(patient, func() error {
		// find fails if a cgroup is removed while it searches.
		if left, failure, code := h.Run(t.Context(), "find", "/sys/fs/cgroup/", "-name", "acme.stack", "-prune"); left != "" || code != 0 {
			return errf("cgroups are left: %s%s", left, failure)
		}
		return nil
	})
}

// TestStackLimitLasts follows a limit on a worker through all that might lose it.
func TestStackLimitLasts(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	initCluster(manager)
	joinWorker(t, manager, worker)
	wantPids := func(want string) {
		t.Helper()
		wantStackCgroup(t, worker, "pids.max", "pids.max", want)
	}

	acme := newAppFolder(t, "acme")
	compose := func(keys string) { acme.write("compose.yaml", quickServer+"services: {web: {<<: *server, "+keys+"}}") }
	const deploy = "minictl deploy --home host2"
	compose("cgroup_parent: /own")
	acme.run(manager, 0, deploy)
	wantMatch(t, "a cgroup_parent", acme.run(manager, 1, "minictl stack limit --pids 100"), `acme_web has a cgroup_parent`)
	wantMatch(t, "a typo", acme.run(manager, 1, "minictl stack limit acne --pids 100"), `there is no stack acne`)

	compose("cpus: 0.9")
	acme.run(manager, 0, deploy)
	awaitPrinted(l, worker, "ps -q", `^\w+\n$`) // the deploy does not wait for the end of the old replica
	acme.run(manager, 0, "minictl stack limit --pids 100 --cpus 0.5 --memory 64m")
	wantPids("100")
	wantMatch(t, "the list", manager.MustMinictl("stack", "ls"), `acme .* limited to 64MiB`)
	wantMatch(t, "the history", manager.MustMinictl("stack", "history", "acme"), `set the limits: 64MiB`)
	wantMatch(t, "compose run", acme.run(manager, 0, "minictl compose run --rm web sh -c 'head -c 100m /dev/zero | tail; echo $?'"), `137`)

	for _, command := range []string{"stack protect", "stack unprotect", "compose down"} {
		acme.run(manager, 0, "minictl "+command)
	}
	wantMatch(t, "the limits after down", acme.run(manager, 0, "minictl stack limit"), `100 processes`)
	compose("cgroup_parent: /own")
	wantMatch(t, "the deploy of a cgroup_parent", acme.run(manager, 1, deploy), `outside the limits of acme`)
	compose("cpus: 0.9, deploy: {update_config: {monitor: 1ms}, resources: {reservations: {memory: 80m}}}")
	wantMatch(t, "the plan", acme.run(manager, 0, deploy), `reserves 80MiB of memory on host2, but is limited to 64MiB`)
	wantPids("100")

	t.Log("the worker reboots while there is no leader")
	manager.Halt()
	worker.StopDaemon() // which saves its copy of the store
	worker.MustRun("sync", "-f", lab.DataRoot)
	worker.Halt()
	worker.Boot()
	worker.Daemon()
	awaitPrinted(l, worker, "ps", `Up .*acme_web`)
	wantPids("100")
}
