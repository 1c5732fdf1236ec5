package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// scenario is a user command during which the daemon is killed.
type scenario struct {
	name    string
	prepare [][]string // commands to run first
	do      []string
	from    *regexp.Regexp // only steps that match; nil: all
	again   bool           // include steps that earlier scenarios covered
}

// matrix kills a daemon once at every failpoint that a scenario reaches. Every failpoint in the sources must be reached by
// some scenario, so new ones cannot go untested.
type matrix struct {
	l    *lab.Lab
	host *lab.Host // whose daemon is killed
	at   *lab.Host // where the commands run
	// settle is the user's cleanup after the crash. It must restore the initial state.
	settle func(t *testing.T)
	same   func() error
	done   map[string]bool
}

func (m *matrix) run(t *testing.T, d scenario) {
	t.Run(d.name, func(t *testing.T) {
		for _, step := range m.steps(t, d) {
			if m.done[step] && !d.again {
				continue
			}
			m.done[step] = true
			t.Run(step, func(t *testing.T) { m.kill(t, d, step) })
		}
	})
}

// steps runs a scenario without faults and returns the failpoints that it passed, in order.
func (m *matrix) steps(t *testing.T, d scenario) []string {
	t.Helper()
	m.prepare(d)
	seen := m.host.Path(failpoint + ".seen")
	if err := os.RemoveAll(seen); err != nil {
		t.Fatal(err)
	}

	arm(t, m.host, "list")
	m.at.MustMinictl(d.do...)
	disarm(t, m.host)
	b, err := os.ReadFile(seen)
	if err != nil {
		t.Fatal(err)
	}

	m.settled(t)
	var out []string
	for _, s := range lines(string(b)) {
		// A new cluster's leader passes these in the background, whatever the command does. The upgrade's tests kill it there.
		isOfMigration := strings.HasPrefix(s, "upgrade-") || strings.HasPrefix(s, "migrate-")
		if !isOfMigration && !slices.Contains(out, s) && (d.from == nil || d.from.MatchString(s)) {
			out = append(out, s)
		}
	}
	return out
}

func (m *matrix) prepare(d scenario) {
	for _, args := range d.prepare {
		m.at.MustMinictl(args...)
	}
}

func (m *matrix) kill(t *testing.T, d scenario, step string) {
	m.prepare(d)
	arm(t, m.host, step+" kill")
	if out, errOut, code := m.at.Minictl(d.do...); code == 0 && m.at == m.host {
		t.Errorf("succeeded: %s%s", out, errOut)
	}
	if _, err := m.host.Running().Wait(soon); err != nil {
		t.Fatalf("the daemon was not killed: %v", err)
	}
	disarm(t, m.host)
	m.host.KillDaemon()
	m.host.RestartDaemon()
	m.settled(t)
}

func (m *matrix) settled(t *testing.T) {
	t.Helper()
	m.settle(t)
	m.l.Eventually(patient, m.same)
}

// steps returns the names of all failpoints in a directory's sources.
func steps(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join("..", "..", dir, "*.go"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no sources in %s: %v", dir, err)
	}

	var out []string
	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`\b(?:step|Step|reach|Reach)\("([a-z-]+)"`).FindAllSubmatch(b, -1) {
			out = append(out, string(m[1]))
		}
	}
	return out
}

func (m *matrix) wantAll(t *testing.T, dir string) {
	t.Helper()
	for _, s := range steps(t, dir) {
		if !m.done[s] && !strings.HasPrefix(s, rejoinSteps) {
			t.Errorf("%s has the step %q, and nothing here gets there: add what does", dir, s)
		}
	}
}

// traces lists what containers leave on disk: snapshots, directories and sockets.
func traces(h *lab.Host) []string {
	var out []string
	for _, pattern := range []string{
		filepath.Join(h.Dir(), "data/containers/*"), filepath.Join(h.Dir(), "data/volumes/*/_data"),
		filepath.Join(h.Dir(), "data/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots/*"),
		h.Path("/run/minictl/s/*"), h.Path("/run/minictl/containerd/io.containerd.runtime.v2.task/minictl/*"),
	} {
		found, err := filepath.Glob(pattern)
		if err != nil {
			return []string{err.Error()}
		}
		out = append(out, found...)
	}
	return out
}

// state is everything that must be unchanged after a scenario's cleanup.
type state struct {
	kernel []lab.Snapshot
	traces []string
	used   string // addresses of the overlays
}

func stateOf(h *lab.Host, all ...*lab.Host) state {
	var s state
	for _, o := range all {
		s.kernel = append(s.kernel, o.Snapshot())
		s.traces = append(s.traces, traces(o)...)
	}
	s.used = h.MustMinictl("network", "inspect", "-f", "{{.Name}} {{json .Status}}", "ov_net1", "ov_net2")
	return s
}

// unlike describes the differences from an earlier state.
func (s state) unlike(now state) error {
	for i, k := range s.kernel {
		if diff := lab.Diff(k, now.kernel[i]); diff != "" {
			return errf("host %d: left behind:\n%s", i+1, diff)
		}
	}
	for _, path := range now.traces {
		if !slices.Contains(s.traces, path) {
			return errf("left behind: %s", path)
		}
	}
	if s.used != now.used {
		return errf("addresses: was\n%s\nis\n%s", s.used, now.used)
	}
	return nil
}

// TestKilledAtEachStep kills the daemon at each step of container and network operations. After a restart, containers
// reported as running work, and removing the rest restores the kernel, the disk and the cluster state.
func TestKilledAtEachStep(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := breakable(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	h1.MustMinictl("network", "create", "-d", "overlay", "--subnet", "10.0.9.0/24", "ov_net2")
	h1.MustMinictl("network", "create", "--subnet", "172.30.0.0/16", "br_net")
	h1.MustMinictl("network", "create", "-d", "overlay", "--one-interface", "ov_one")

	for _, n := range []string{"ov_net1", "ov_net2", "ov_one"} {
		h2.MustMinictl("run", "-d", "--name", "on-"+n, "--network", n, "busybox", "sleep", "6000")
	}

	used(l, h1, "ov_net1", "br_net")
	before := stateOf(h1, h1, h2)
	m := &matrix{l: l, host: h1, at: h1, done: map[string]bool{}, same: func() error { return before.unlike(stateOf(h1, h1, h2)) }}
	m.settle = func(t *testing.T) {
		t.Helper()
		for _, c := range lines(h1.MustMinictl("ps", "-a", "--format", "{{.Names}} {{.State}}")) {
			name, state, _ := strings.Cut(c, " ")
			wantMatch(t, "what is left", state, `^(created|running|exited)$`)
			if state == "running" && name == "victim" {
				wantWorking(t, l, h1, h2)
			}
			_, errOut, code := h1.Minictl("rm", "-f", "-v", name)
			if code != 0 && !strings.Contains(errOut, "No such container") { // --rm was faster
				t.Errorf("rm %s: %s", name, errOut)
			}
		}

		l.Eventually(soon, func() error { // removing a network needs a leader
			for _, n := range lines(h1.MustMinictl("network", "ls", "-q", "-f", "name=fresh")) {
				if _, errOut, code := h1.Minictl("network", "rm", n); code != 0 {
					return errf("network rm: %s", errOut)
				}
			}
			return nil
		})
	}

	run := []string{"run", "-d", "--name", "victim", "-v", "/v", "-p", "8080:80", "--network", "ov_net1", "--network", "name=ov_net2,ip=10.0.9.77", "busybox", "sleep", "600"}
	onBridge := append([][]string{run}, []string{"network", "connect", "br_net", "victim"})
	hidden := strings.Fields("run -d --name victim -p 8080:80 --network ov_one --network ov_net2 busybox sleep 600")
	for _, d := range []scenario{
		{name: "run", do: run},
		{name: "run with one interface", do: hidden},
		{name: "stop with one interface", prepare: [][]string{hidden}, do: []string{"stop", "-t", "0", "victim"}},
		{name: "disconnect a carrier", prepare: [][]string{hidden}, do: []string{"network", "disconnect", "ov_net2", "victim"}, again: true},
		{name: "rm", prepare: [][]string{run}, do: []string{"rm", "-f", "-v", "victim"}},
		{name: "stop", prepare: [][]string{run}, do: []string{"stop", "-t", "0", "victim"}},
		{name: "run --rm", do: []string{"run", "--rm", "-v", "/v", "busybox", "true"}, from: regexp.MustCompile("^(left|finished|remove.*)$"), again: true},
		{name: "connect", prepare: [][]string{run}, do: []string{"network", "connect", "--ip", "172.30.7.7", "br_net", "victim"}, again: true},
		{name: "disconnect", prepare: onBridge, do: []string{"network", "disconnect", "ov_net2", "victim"}, again: true},
		{name: "network create", do: []string{"network", "create", "fresh"}},
		{name: "network create -d overlay", do: []string{"network", "create", "-d", "overlay", "fresh"}},
		{name: "network rm", prepare: [][]string{{"network", "create", "fresh"}}, do: []string{"network", "rm", "fresh"}},
		{name: "network rm of an overlay", prepare: [][]string{{"network", "create", "-d", "overlay", "fresh"}}, do: []string{"network", "rm", "fresh"}},
	} {
		m.run(t, d)
	}
	for _, pkg := range []string{"engine", "network/endpoints", "network/discovery", "network/networks"} {
		m.wantAll(t, "cmd/internal/host/"+pkg)
	}
}

// wantWorking checks that a running container and the other host reach each other by name on each overlay.
func wantWorking(t *testing.T, l *lab.Lab, h1, h2 *lab.Host) {
	t.Helper()
	for _, n := range lines(h1.MustMinictl("inspect", "-f", `{{range $k, $v := .NetworkSettings.Networks}}{{println $k}}{{end}}`, "victim")) {
		if !strings.HasPrefix(n, "ov_") {
			continue
		}
		l.Eventually(soon, func() error {
			if _, errOut, code := h1.Minictl("exec", "victim", "ping", "-c", "1", "-W", "1", "on-"+n); code != 0 {
				return errf("victim does not reach on-%s: %s", n, errOut)
			}
			if _, errOut, code := h2.Minictl("exec", "on-"+n, "ping", "-c", "1", "-W", "1", "victim"); code != 0 {
				return errf("on-%s does not reach victim: %s", n, errOut)
			}
			return nil
		})
	}
}

// TestKilledInCluster kills the daemon at each step of init, join, admission and leave. Repeating the command succeeds
// or reports that it is already done, and a host that left leaves no trace.
func TestKilledInCluster(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := breakable(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	alone := []lab.Snapshot{h1.Snapshot(), h2.Snapshot()}

	same := func(before []lab.Snapshot, nodes int) func() error {
		return func() error {
			for i, h := range []*lab.Host{h1, h2} {
				if diff := lab.Diff(before[i], h.Snapshot()); diff != "" {
					return errf("%s: left behind:\n%s", h.Name(), diff)
				}
			}
			if got := lines(h1.MustMinictl("node", "ls", "-q")); len(got) != nodes {
				return errf("%d nodes", len(got))
			}
			return nil
		}
	}

	// again repeats a command that may have completed before the crash.
	again := func(t *testing.T, h *lab.Host, args ...string) {
		t.Helper()
		l.Eventually(soon, func() error {
			if _, errOut, code := h.Minictl(args...); code != 0 && !strings.Contains(errOut, "is a node of cluster") {
				return errf("%v: %s", args, errOut)
			}
			return nil
		})
	}

	joined := func(t *testing.T) {
		t.Helper()
		again(t, h2, append(joinArgs(t, h1), "192.168.66.11")...)
		l.Eventually(soon, func() error {
			for _, h := range []*lab.Host{h1, h2} {
				if got := h.MustMinictl("node", "ls", "--format", "{{.Hostname}} {{.Status}}"); got != "host1 Ready\nhost2 Ready\n" {
					return errf("%s lists %s", h.Name(), got)
				}
			}
			return nil
		})

		again(t, h2, "network", "create", "-d", "overlay", "fresh")
		h1.MustMinictl("run", "-d", "--name", "web", "--network", "fresh", "busybox", "sleep", "600")
		l.Eventually(patient, func() error { // a busy machine's members may lose sight of each other for a moment
			if _, errOut, code := h2.Minictl("run", "--rm", "--network", "fresh", "busybox", "ping", "-c", "1", "-w", "30", "web"); code != 0 {
				return errf("web: %s", errOut)
			}
			return nil
		})

		h1.MustMinictl("rm", "-f", "web")
		h1.MustMinictl("network", "rm", "fresh")
	}

	init := []string{"cluster", "init", "--advertise-addr", "eth0"}
	m := &matrix{l: l, host: h1, at: h1, done: map[string]bool{}, same: func() error { return same(alone, 1)() }}
	m.settle = func(t *testing.T) {
		t.Helper()
		again(t, h1, init...)
		joined(t)
		h2.MustMinictl("cluster", "leave")
		h1.MustMinictl("cluster", "leave")
	}
	m.run(t, scenario{name: "init", do: init})
	h1.MustMinictl(init...)
	founded := []lab.Snapshot{h1.Snapshot(), h2.Snapshot()}
	m.same = func() error { return same(founded, 1)() }

	m.settle = func(t *testing.T) {
		t.Helper()
		joined(t)
		h2.MustMinictl("cluster", "leave")
	}

	join := append(joinArgs(t, h1), "192.168.66.11")
	m.at = h2
	m.run(t, scenario{name: "admit", do: join})
	m.host = h2
	m.run(t, scenario{name: "join", do: join})
	m.run(t, scenario{name: "leave", prepare: [][]string{join}, do: []string{"cluster", "leave"}})
	m.wantAll(t, "cluster")
}

// rejoinSteps is the prefix of the failpoints that no command reaches. TestKilledJoiningAgain covers them.
const rejoinSteps = "rejoin-"

// TestKilledJoiningAgain kills a daemon at each step of rejoining after a takeover. The next daemon completes the
// rejoin, containers keep running, and objects from the abandoned partition survive.
func TestKilledJoiningAgain(t *testing.T) {
	t.Parallel()
	l := breakable(t)
	taker, loser := pair(t, l)
	loser.MustMinictl("network", "create", "-d", "overlay", "ov_net1")

	for i, h := range []*lab.Host{taker, loser} {
		h.MustMinictl("run", "-d", "--name", fmt.Sprint("bbox", i+1), "--network", "ov_net1", "busybox", "sleep", "600")
	}

	taker, loser = loser, taker // the original leader rejoins first
	for i, step := range steps(t, "cluster") {
		if !strings.HasPrefix(step, rejoinSteps) {
			continue
		}

		solo := fmt.Sprint("solo", i)
		l.Isolate(taker)
		takeOver(l, clients()[0], taker)
		loser.MustMinictl("network", "create", "-d", "overlay", solo)
		arm(t, loser, step+" kill")
		l.HealAll()
		if _, err := loser.Running().Wait(2 * soon); err != nil {
			t.Fatalf("%s: the daemon was not killed: %v", step, err)
		}

		disarm(t, loser)
		loser.KillDaemon()
		loser.RestartDaemon()
		oneCluster(t, l, taker, loser)

		l.Eventually(soon, func() error {
			if got := lines(taker.MustMinictl("network", "ls", "--format", "{{.Name}}")); !slices.Contains(got, solo) {
				return errf("%s: %s is lost: %v", step, solo, got)
			}
			return nil
		})

		wantUniqueAddresses(t, l, 2, taker, loser)
		for _, h := range []*lab.Host{taker, loser} {
			reaches(t, l, h, lines(h.MustMinictl("ps", "--format", "{{.Names}}"))[0], "bbox1", "bbox2")
		}
		taker, loser = loser, taker
	}
}

// TestSlowToClear checks that cleanup that outlasts the stop timeout, as on an overloaded disk, is awaited and not
// mistaken for a hung process.
func TestSlowToClear(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := breakable(t)
	h := start(t, l, "host1")
	h.MustMinictl("run", "-d", "--name", "box", "busybox", "sleep", "600")
	arm(t, h, "left wait")

	type answer struct {
		errOut string
		code   int
	}

	done := make(chan answer, 1)
	go func() {
		_, errOut, code := h.Minictl("rm", "-f", "box")
		done <- answer{errOut, code}
	}()

	select {
	case a := <-done:
		t.Errorf("removed before all is given back: exit %d, %s", a.code, a.errOut)
	case <-time.After(11 * time.Second): // a process has ten seconds to end
	}

	disarm(t, h)
	if a := <-done; a.code != 0 {
		t.Errorf("rm -f: exit %d, %s", a.code, a.errOut)
	}
	fails(t, h, 1, "(?i)no such (object|container)", "inspect", "box")
}

// TestUnfinishedStartThatDiesSlowly has the next daemon find many processes of a container that was never recorded as running.
func TestUnfinishedStartThatDiesSlowly(t *testing.T) {
	t.Parallel()
	l := breakable(t)
	h, dir := start(t, l, "host1"), t.TempDir()
	h.MustMinictl("create", "--name", "many", "-v", dir+":/out", "busybox", "sh", "-c",
		"[ -e /out/ready ] || for i in $(seq 500); do sleep 3600 & done; touch /out/ready; exec sleep 3600")

	arm(t, h, "began kill")
	h.Minictl("start", "many")
	l.Eventually(patient, func() error {
		_, err := os.Stat(filepath.Join(dir, "ready"))
		return err
	})
	disarm(t, h)
	h.KillDaemon()
	h.RestartDaemon()

	if log := h.Running().Output(); strings.Contains(log, "unfinished start") {
		t.Errorf("the daemon has not waited for their end:\n%s", log)
	}
	h.MustMinictl("start", "many")
}
