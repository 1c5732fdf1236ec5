package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// oldEnv names the older release's binary.
const oldEnv = "MINICTL_OLD_BIN"

// upgrade is a cluster that the older release has made.
type upgrade struct {
	t         *testing.T
	l         *lab.Lab
	old, next string // the programs
	hosts     []*lab.Host
	witness   *lab.Host // or nil
	laptop    *lab.Host
	servers   *servers  // nil unless the hosts have the package
	db        *database // or nil
	usesEtcd  bool

	// What record has found.
	objects    []string
	containers map[*lab.Host][]string
}

// newReleases returns an upgrade without hosts. New ones run the older release.
func newReleases(t *testing.T) *upgrade {
	t.Helper()
	was := os.Getenv(oldEnv)
	if was == "" {
		t.Fatalf("%s is not set: make test-upgrade FROM=<an older commit>", oldEnv)
	}

	is, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	w := &upgrade{t: t, l: lab.New(t)}
	// By names of their own, since the lab takes a daemon that lies unpacked beside a binary: a user's unpacks itself.
	dir := t.TempDir()
	w.old, w.next = filepath.Join(dir, "minictl-old"), filepath.Join(dir, "minictl-next")

	for to, from := range map[string]string{w.old: was, w.next: is} {
		if err := os.Symlink(from, to); err != nil {
			t.Fatal(err)
		}
	}

	w.l.Use(w.old)
	return w
}

// newUpgrade returns three managers whose daemons the test starts and stops.
func newUpgrade(t *testing.T) *upgrade {
	t.Helper()
	w := newReleases(t)
	for _, name := range []string{"host1", "host2", "host3"} {
		w.hosts = append(w.hosts, start(t, w.l, name))
	}

	w.laptop = w.l.Client("laptop")
	w.joinManagers()
	return w
}

// newUpgradeOfPair returns two managers whose daemons the test starts and stops. The second does not vote.
func newUpgradeOfPair(t *testing.T) (w *upgrade, h1, h2 *lab.Host) {
	t.Helper()
	w = newReleases(t)
	h1, h2 = pair(t, w.l)
	w.hosts = []*lab.Host{h1, h2}
	oneCluster(t, w.l, h1, h2)
	return w, h1, h2
}

// joinManagers makes one cluster of the hosts, with the given flags of cluster init.
func (w *upgrade) joinManagers(flags ...string) {
	w.t.Helper()
	line := joinLine(w.t, w.hosts[0].MustMinictl(append([]string{"cluster", "init", "--advertise-addr", "eth0"}, flags...)...))
	for _, h := range w.hosts[1:] {
		h.MustMinictl(line...)
	}

	oneCluster(w.t, w.l, w.hosts...)
	awaitAllVoting(w.t, w.l, w.hosts[0])
}

func (w *upgrade) members() []*lab.Host {
	if w.witness == nil {
		return w.hosts
	}
	return append(slices.Clone(w.hosts), w.witness)
}

// hasServices reports whether a host's release has services, secrets and configs.
func hasServices(h *lab.Host) bool {
	return strings.Contains(h.MustMinictl("--help"), "  service ")
}

// hasRoles reports whether a host's release has roles, which came with protocol 3.
func hasRoles(h *lab.Host) bool {
	return strings.Contains(h.MustMinictl("cluster", "token", "--help"), "--role")
}

// hasStacks reports whether a host's release has protocol 4, which brought stored stacks, routes, jobs and copies of volumes.
func hasStacks(h *lab.Host) bool {
	return strings.Contains(h.MustMinictl("volume", "--help"), "copies")
}

// blogFile is a stack with a route, a volume, a secret and a scheduled job.
const blogFile = `
x-quick: &quick
  restart: always
  stop_grace_period: 0s
  deploy: {update_config: {monitor: 100ms}}
services:
  web:
    <<: *quick
    image: httpd
    environment: {VERSION: "${VERSION:-0}"}
    x-routes: ["` + plainRoute + `"]
  db:
    <<: *quick
    image: busybox
    command: sleep 36000
    volumes: ["data:/data"]
    secrets: [key]
  report:
    image: busybox
    command: "true"
    x-schedule: "@yearly"
volumes: {data: {}}
secrets: {key: {external: true}}
`

// populate has the older release store one of each thing that it knows. It returns the folder of the stack, if it has stacks.
func (w *upgrade) populate() *appFolder {
	w.t.Helper()
	h1 := w.hosts[0]
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	for _, h := range w.hosts {
		awaitPrinted(w.l, h, "network ls", "ov_net1")
		h.MustMinictl("run", "-d", "--name", "box-"+h.Name(), "--network", "ov_net1", "--restart", "always", "-v", "kept:/kept",
			"busybox", "sleep", "36000")
		h.MustMinictl("exec", "box-"+h.Name(), "sh", "-c", "echo kept >/kept/it")
	}
	if !hasServices(h1) {
		return nil
	}

	sh(h1, "echo first | "+w.old+" secret create key - && echo hello | "+w.old+" config create motd -")
	if !hasStacks(h1) {
		return nil
	}

	blog := newAppFolder(w.t, "blog")
	blog.write("compose.yaml", blogFile)
	blog.run(h1, 0, w.old+" deploy")
	return blog
}

// record notes the objects and the running containers, for wantUntouched.
func (w *upgrade) record() {
	w.t.Helper()
	w.objects = w.listObjects()
	w.containers = map[*lab.Host][]string{}
	for _, h := range w.hosts {
		w.containers[h] = runningContainers(h)
	}
}

// listObjects returns a line for each thing that is stored.
func (w *upgrade) listObjects() (objects []string) {
	w.t.Helper()
	list := func(h *lab.Host, kind, format string) {
		objects = append(objects, lines(h.MustMinictl(kind, "ls", "--format", h.Name()+": "+kind+" "+format))...)
	}
	for _, h := range w.hosts {
		list(h, "network", "{{.ID}} {{.Name}} {{.Driver}}")
		list(h, "volume", "{{.Name}}")
		list(h, "image", "{{.ID}} {{.Repository}}:{{.Tag}}")
	}

	h1 := w.hosts[0]
	list(h1, "node", "{{.ID}} {{.Hostname}}")
	if hasServices(h1) {
		list(h1, "service", "{{.ID}} {{.Name}} {{.Mode}} {{.Image}} {{.Ports}}")
		list(h1, "secret", "{{.ID}} {{.Name}}")
		list(h1, "config", "{{.ID}} {{.Name}}")
	}
	return slices.DeleteFunc(objects, func(object string) bool { return strings.Contains(object, " minictl-edge:") }) // the proxy's image
}

// kept is a template of the container fields that an upgrade must not change.
const kept = "{{.State.Pid}} {{.State.StartedAt}} {{.RestartCount}} {{range .NetworkSettings.Networks}}{{.IPAddress}} {{.MacAddress}}{{end}}"

// runningContainers describes each in a line. It leaves out the proxy, which a new release replaces.
func runningContainers(h *lab.Host) []string {
	proxyIDs := proxies(h)
	ids := slices.DeleteFunc(lines(h.MustMinictl("ps", "-q")), func(id string) bool { return slices.Contains(proxyIDs, id) })
	return lines(h.MustMinictl(append([]string{"inspect", "-f", "{{.Name}} " + kept}, ids...)...))
}

// wantUntouched checks that the cluster is whole, has what populate and record have left, and has restarted no container.
func (w *upgrade) wantUntouched() {
	w.t.Helper()
	w.awaitWholeCluster()

	objects := w.listObjects()
	for _, object := range w.objects {
		if !slices.Contains(objects, object) {
			w.t.Errorf("%s is not among\n%s", object, strings.Join(objects, "\n"))
		}
	}

	for h, before := range w.containers {
		now := runningContainers(h)
		for _, container := range before {
			if !slices.Contains(now, container) {
				w.t.Errorf("%s ran %s, and runs\n%s", h.Name(), container, strings.Join(now, "\n"))
			}
		}
	}

	for i, h := range w.hosts {
		reaches(w.t, w.l, h, "box-"+h.Name(), "box-"+w.hosts[(i+1)%len(w.hosts)].Name())
		wantMatch(w.t, "the volume of "+h.Name(), h.MustMinictl("exec", "box-"+h.Name(), "cat", "/kept/it"), `^kept\n$`)
	}
	if w.db != nil {
		w.wantDatabaseUntouched()
	}
}

func (w *upgrade) awaitWholeCluster() {
	w.t.Helper()
	if !w.usesEtcd {
		oneCluster(w.t, w.l, w.members()...)
		return
	}

	for _, h := range w.hosts { // the status names no leader
		w.prints(h, strings.Repeat("Ready\n", len(w.hosts)), "node", "ls", "--format", "{{.Status}}")
	}
}

// daemonVersion asks as a plain user of the API, whom every release answers.
func daemonVersion(h *lab.Host) (string, error) {
	client := h.HTTP()
	client.Timeout = soon
	defer client.CloseIdleConnections()

	resp, err := client.Get("http://minictl/version")
	if err != nil {
		return "", errf("%s: %w", h.Name(), err)
	}
	defer resp.Body.Close()

	var answer struct{ Version string }
	err = json.NewDecoder(resp.Body).Decode(&answer)
	return answer.Version, err
}

func (w *upgrade) version(program string) string {
	return strings.Fields(w.hosts[0].MustRun(program, "--version"))[2]
}

// awaitRelease waits until the hosts' daemons are those of a program, and makes that their client.
func (w *upgrade) awaitRelease(program string, hosts ...*lab.Host) {
	w.t.Helper()
	want := w.version(program)
	for _, h := range hosts {
		w.l.Eventually(patient, func() error {
			got, err := daemonVersion(h)
			if err == nil && got != want {
				return errf("%s runs minictl %s, want %s", h.Name(), got, want)
			}
			return err
		})
		h.Use(program)
	}
}

// armSwitch stops every daemon, and has its next start switch. It returns the plans of all hosts.
func (w *upgrade) armSwitch(flags ...string) (plans string) {
	w.t.Helper()
	for _, h := range w.hosts {
		h.StopDaemon()
	}
	for _, h := range w.hosts {
		h.Use(w.next)
		plans += h.MustMinictl(append([]string{"daemon", "switch", "--yes"}, flags...)...)
	}
	w.t.Log(plans)
	return plans
}

// switchByHand is armSwitch and the start of the new daemons.
func (w *upgrade) switchByHand() (plans string) {
	w.t.Helper()
	plans = w.armSwitch()
	w.restartDaemons()
	w.l.Eventually(patient, func() error { return acceptsChanges(w.hosts[0]) })
	w.awaitRelease(w.next, w.hosts...)
	oneCluster(w.t, w.l, w.hosts...)
	return plans
}

// restartDaemons starts the daemons with the new program, which may execute the older one.
func (w *upgrade) restartDaemons() {
	w.t.Helper()
	for _, h := range w.hosts {
		h.Use(w.next)
		h.RestartDaemon()
	}
}

// acceptsChanges fails while a host is on probation, or has no leader.
func acceptsChanges(h *lab.Host) error {
	if _, errOut, code := h.Minictl("node", "update", "--label-add", "probed=yes", h.Name()); code != 0 {
		return errf("%s: %s", h.Name(), errOut)
	}
	return nil
}

// prints waits until a command's output contains want.
func (w *upgrade) prints(h *lab.Host, want string, args ...string) {
	w.t.Helper()
	w.l.Eventually(patient, func() error {
		if out, errOut, _ := h.Minictl(args...); !strings.Contains(out, want) {
			return errf("%s: %v: want %q in: %s%s", h.Name(), args, want, out, errOut)
		}
		return nil
	})
}

// subtest is a case of a test whose cases run in parallel.
type subtest struct {
	name string
	run  func(*testing.T)
}

func runSubtests(t *testing.T, cases []subtest) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t)
		})
	}
}
