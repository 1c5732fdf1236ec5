package e2e

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/sshd"
	"github.com/minictl/minictl/testing/tier"
)

// rebootRequest is the file that the stand-in for systemctl creates in place of a reboot.
const rebootRequest = "/run/reboot-requested"

// rebootLab is a site whose hosts a laptop can reboot, through a context on the first. The test plays their firmware.
type rebootLab struct {
	*site
	servers
	standIn string
}

func newRebootLab(t *testing.T, hosts int) *rebootLab {
	t.Helper()
	l := lab.New(t)
	r := &rebootLab{site: &site{t: t, l: l, visitor: l.Client("visitor")}}
	systemd, err := filepath.Abs("testdata/systemd")
	r.must(err)
	r.standIn = filepath.Join(systemd, "systemctl")

	for range hosts {
		r.setUpBoot(r.add())
	}
	ssh := sshd.StartAll(t, l, "22", systemd+":/run/bin:/usr/bin", r.hosts...)
	r.servers = servers{laptop: r.visitor, client: built(t, "minictl"), ssh: ssh, dir: t.TempDir()}
	r.want(t, 0, ``, "context", "create", "site", "--docker", "host="+sshTo(r.hosts[0]))
	r.want(t, 0, ``, "context", "use", "site")
	return r
}

// setUpBoot gives a host a boot ID of its own, and hides this machine's programs that could reboot it. It must precede sshd.
// This machine's init is in other PID, mount and network namespaces anyway.
func (r *rebootLab) setUpBoot(h *lab.Host) {
	h.MustRun("sh", "-ec", `for dir in /bin /sbin /usr/bin /usr/sbin; do for name in systemctl systemd-inhibit reboot shutdown poweroff halt; do
			[ ! -e $dir/$name ] || [ $dir/$name -ef "$0" ] || mount --bind "$0" $dir/$name
		done; done
		cat /proc/sys/kernel/random/uuid >/run/boot_id
		mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
		mkdir /run/bin
		ln -s "$1" /run/bin/minictl
		touch /run/minictl.enabled`, r.standIn, built(r.t, "minictl"))
}

func (r *rebootLab) begin(args string) *lab.Process {
	p := r.laptop.Start(r.command(strings.Fields(args)...)...)
	r.t.Cleanup(func() { r.t.Logf("minictl %s\n%s", args, p.Output()) })
	return p
}

func (r *rebootLab) wantEnd(p *lab.Process, code int, pattern string) {
	r.t.Helper()
	if got, err := p.Wait(3 * patient); got != code {
		r.t.Fatalf("exit code %d, want %d: %v", got, code, err)
	}
	wantMatch(r.t, "node reboot", p.Output(), "(?s)"+pattern)
	r.wantNoRequest()
}

func (r *rebootLab) wantNoRequest() {
	r.t.Helper()
	for _, h := range r.hosts {
		if _, err := os.Stat(h.Path(rebootRequest)); err == nil {
			r.t.Fatalf("%s was told to reboot out of turn", h.Name())
		}
	}
}

func (r *rebootLab) awaitRequest(h *lab.Host) {
	r.t.Helper()
	r.l.Eventually(2*patient, func() error { return os.Remove(h.Path(rebootRequest)) })
}

// shutDown waits until a host is told to reboot, and then does what systemd would.
func (r *rebootLab) shutDown(h *lab.Host) {
	r.t.Helper()
	r.awaitRequest(h)
	h.MustMinictl("daemon", "--halt")
	h.Halt()
}

func (r *rebootLab) boot(h *lab.Host) {
	r.t.Helper()
	r.wantNoRequest()
	h.Boot()
	r.setUpBoot(h)
	sshd.Restart(r.t, r.l, r.ssh, "22", h)
	h.Daemon()
}

// visit keeps slow requests under way through a host, and fails the test if one is lost.
func (r *rebootLab) visit(through *lab.Host, urls ...string) (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	var wg sync.WaitGroup
	r.t.Cleanup(wg.Wait)
	for i := range 4 * len(urls) {
		url := urls[i%len(urls)] + "/page?wait=200ms"
		r.await(through.Addr(), url, http.StatusOK)
		wg.Go(func() {
			for ctx.Err() == nil {
				if a, err := r.get(through.Addr(), url); err != nil || a.StatusCode != http.StatusOK {
					r.t.Errorf("%s through %s: %.200s, %v", url, through.Name(), a.text, err)
					return
				}
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

// TestNodeReboot reboots a worker, and then the only manager, which the context leads to.
func TestNodeReboot(t *testing.T) {
	t.Parallel()
	r := newRebootLab(t, 2)
	manager, worker := r.hosts[0], r.hosts[1]
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	blog := newAppFolder(t, "blog") // without data, so only the command can bring it back to the manager
	blog.write("compose.yaml", "services: {app: {image: shop, restart: always, deploy: {update_config: {monitor: 1ms}}}}")
	blog.run(manager, 0, "minictl deploy")
	joinServingWorker(t, manager, worker)
	r.create(manager, "web", "--replicas 2 --route http://web.test:8000")
	r.create(manager, "each", "--mode global --restart-delay 1s --route http://each.test:8000")
	r.create(manager, "store", "--mount source=rows,target=/rows --restart-delay 1s --constraint node.role==worker")
	worker.MustMinictl("run", "-d", "--name", "box", "shop")

	r.want(t, 0, `reboot host2 .*data is there: store\n.*stays stopped.*: container box\n.*other hosts: each\n.*volumes: web\n`+
		`.*reboot host1 .*dry run.*no quorum while host1`, "node", "reboot", "--all", "--dry-run")
	r.wantNoRequest()

	stop := r.visit(manager, "http://web.test", "http://each.test")
	p := r.begin("node reboot --all")
	r.shutDown(worker)
	if n := len(serviceContainers(manager, "web")); n != 2 {
		t.Errorf("web has %d replicas while the worker is down", n)
	}
	r.boot(worker)

	r.awaitRequest(manager)
	if len(serviceContainers(worker, "store")) != 1 {
		t.Error("the next host goes down before the database is back")
	}
	stop()
	stop = r.visit(worker, "http://web.test", "http://each.test")
	manager.MustMinictl("daemon", "--halt")
	manager.Halt()
	r.boot(manager)

	r.wantEnd(p, 0, `host2 is back after \w+: Linux \S+, as before\nhost2 is well.*--node host2 start box.*host1 is well.*Done`)
	stop()
	if len(serviceContainers(manager, "web")) != 1 {
		t.Error("web was not spread again")
	}
	wantMatch(t, "blog's host", manager.MustMinictl("stack", "ps", "blog", "-f", "desired-state=running", "--format", "{{.Node}}"), `^host1\n?$`)
}

// TestNodeRebootStops meets a disabled daemon, a refusal by systemd, Ctrl-C, a second run, a host that stays up and one that stays down.
func TestNodeRebootStops(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	r := newRebootLab(t, 2)
	h1, h2 := r.hosts[0], r.hosts[1]
	join(t, h1, h2)
	r.create(h1, "web", "--replicas 2")
	h1.MustMinictl("alert", "add", "--no-test", "ops", "http://127.0.0.1:9/")
	wantSilence := func(want bool) {
		t.Helper()
		if out := h1.MustMinictl("alert", "ls"); strings.Contains(strings.ToLower(out), "silen") != want {
			t.Errorf("want a silence: %t, got\n%s", want, out)
		}
	}

	r.want(t, 1, `name the hosts to reboot, or give --all`, "node", "reboot")
	r.want(t, 1, `leads to another host`, "node", "reboot", "--ssh", "host2="+sshTo(h1), "host2")
	h1.MustRun("rm", "/run/minictl.enabled")
	r.want(t, 1, `host1: its daemon would not start at boot`, "node", "reboot", "--all")
	h1.MustRun("touch", "/run/minictl.enabled")

	h2.MustRun("touch", "/run/reboot-inhibited")
	r.wantEnd(r.begin("node reboot --all --context site"), 1, `before host2: .*inhibited.*minictl .*--context site node reboot host2 host1\n`)
	h2.MustRun("rm", "/run/reboot-inhibited")

	p := r.begin("node reboot --all")
	r.awaitRequest(h2)
	wantSilence(true)
	r.must(p.Signal(syscall.SIGINT))
	r.wantEnd(p, 130, `Interrupted.* node reboot host1\n.*alert silence 0`)
	r.want(t, 0, `^Active\nActive\n$`, "node", "ls", "--format", "{{.Availability}}")

	p = r.begin("node reboot --all")
	r.awaitRequest(h2)
	r.wantEnd(r.begin("node reboot host2"), 1, `another node reboot is under way`)
	r.must(p.Signal(syscall.SIGINT))
	r.wantEnd(p, 130, `under way.*Interrupted`)
	h1.MustMinictl("alert", "silence", "0")

	p = r.begin("node reboot --all --timeout 15s")
	r.awaitRequest(h2)
	r.wantEnd(p, 1, `stopped at host2: it has not returned.*--timeout 15s host2 host1\n`)

	p = r.begin("node reboot --all --timeout 10s")
	r.shutDown(h2)
	r.wantEnd(p, 1, `stopped at host2: it has not returned within 10s.* node reboot --timeout 10s (host2 )?host1\n`)
	wantSilence(false)
}

// TestNodeRebootOfSingleHost reboots a host that is in no cluster, from a laptop and then from itself.
func TestNodeRebootOfSingleHost(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	r := newRebootLab(t, 1)
	h := r.hosts[0]
	h.MustMinictl("run", "-d", "--name", "box", "--restart", "always", "shop")

	p := r.begin("node reboot host1")
	r.shutDown(h)
	r.boot(h)
	r.wantEnd(p, 0, `pauses: container box\n.*host1 is well.\n$`)

	r.laptop = h
	p = r.begin("node reboot host1")
	r.awaitRequest(h)
	r.wantEnd(p, 0, `cannot check its return.*This command ends with it`)
}

func TestNodeRebootOfWitness(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	r := newRebootLab(t, 2)
	join(t, r.hosts[0], r.hosts[1])
	token := strings.TrimSpace(r.hosts[0].MustMinictl("cluster", "token", "-q"))
	witness := r.l.Host("witness")
	boot := func() {
		r.setUpBoot(witness)
		witness.MustRun("sh", "-ec", "mkdir -p /etc/default; touch /etc/default/minictl-witness")
		sshd.Restart(t, r.l, r.ssh, "22", witness)
		witness.Witness("--join", r.hosts[0].Addr().String(), "--token", token)
	}
	boot()
	awaitPrinted(r.l, r.hosts[0], "node ls --format {{.Role}}", `voter.*\nvoter.*\nwitness`)

	r.hosts[1].MustRun("touch", rebootRequest)
	r.want(t, 1, `the manager host2 is shutting down`, "node", "reboot", "witness")
	r.awaitRequest(r.hosts[1])

	p := r.begin("node reboot witness")
	r.awaitRequest(witness)
	witness.Halt()
	witness.Boot()
	boot()
	r.wantEnd(p, 0, `witness is well`)
}

// TestNodeRebootBesideAStoppingMember starts a second run while the host of an interrupted run, a worker, still looks healthy.
func TestNodeRebootBesideAStoppingMember(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	r := newRebootLab(t, 2)
	manager, worker := r.hosts[0], r.hosts[1]
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	r.create(manager, "db1", "--label io.minictl.group=db --constraint node.role==manager")
	r.create(manager, "db2", "--label io.minictl.group=db --constraint node.role==worker")
	r.want(t, 0, `dry run`, "node", "reboot", "--dry-run", "host1")

	worker.MustRun("touch", rebootRequest)
	r.want(t, 1, `the database host host2 is shutting down`, "node", "reboot", "--timeout", "10s", "host1")
	r.want(t, 0, `dry run`, "node", "reboot", "--dry-run", "--force", "host1")
	r.awaitRequest(worker)
	r.wantNoRequest()
}
