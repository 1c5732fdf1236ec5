package e2e

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// pidsOf returns the host's processes with this command line.
func pidsOf(h *lab.Host, args ...string) (pids []string) {
	files, _ := filepath.Glob(h.Path("/proc/[0-9]*/cmdline")) // the pattern is well formed
	for _, f := range files {
		if line, _ := os.ReadFile(f); string(line) == strings.Join(args, "\x00")+"\x00" {
			pids = append(pids, filepath.Base(filepath.Dir(f)))
		}
	}
	return pids
}

// builderPid wants exactly one builder.
func builderPid(t *testing.T, h *lab.Host) string {
	t.Helper()
	pids := pidsOf(h, "minictl-builder")
	if len(pids) != 1 {
		t.Fatalf("builders: %v, want one", pids)
	}
	return pids[0]
}

// withStrictUmask returns a program that runs minictl as a hardened system would.
func withStrictUmask(t *testing.T) string {
	t.Helper()
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	script := filepath.Join(t.TempDir(), "minictl")
	if err := os.WriteFile(script, []byte("#!/bin/sh\numask 077\nexec '"+bin+"' \"$@\"\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	return script
}

// TestBuilderLife ends builds in every way, on a host that has only crun. Nothing may be left but the cache.
func TestBuilderLife(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDaemon(withStrictUmask(t))
	h := withCrun(t, l, "host1")
	b := minictlBuilder(t, h)

	h.MustMinictl("run", "--rm", "busybox", "true") // the first container writes the firewall's rules
	h.MustMinictl("system", "df")
	if pids := pidsOf(h, "minictl-builder"); len(pids) > 0 {
		t.Errorf("a builder runs before the first build: %v", pids)
	}

	before := h.Snapshot()
	awaitClean := func() {
		t.Helper()
		l.Eventually(patient, func() error {
			if diff := lab.Diff(before, h.Snapshot()); diff != "" {
				return errf("left behind:\n%s", diff)
			}
			return nil
		})
	}

	// Each build adds to a cache mount, and shows it and its own address.
	runs := 0
	count := func(want int) {
		t.Helper()
		runs++
		out := b.must("FROM busybox\nRUN --mount=type=cache,target=/c echo "+strconv.Itoa(runs)+" >>/c/runs; "+
			"echo seen $(wc -l </c/runs) $(ip -4 -o addr show eth0) adj $(cat /proc/self/oom_score_adj)\n", "-")
		wantMatch(t, "the cache mount, and the first address", out, `seen `+strconv.Itoa(want)+` .*172\.17\.0\.2/16.* adj 1000`)
	}

	hang := func() *lab.Process {
		t.Helper()
		p := h.Start(append(b.line, folder(t, map[string]string{"Dockerfile": "FROM busybox\nRUN [\"sleep\", \"601\"]\n"}))...)
		l.Eventually(patient, func() error {
			if len(pidsOf(h, "sleep", "601")) == 0 {
				return errf("the step does not run yet:\n%s", p.Output())
			}
			return nil
		})
		return p
	}
	awaitFailure := func(p *lab.Process, want int, pattern string) {
		t.Helper()
		if code, err := p.Wait(patient); code != want {
			t.Errorf("code %d, want %d: %v", code, want, err)
		}
		wantMatch(t, "the client", p.Output(), pattern)
	}

	t.Log("two first builds start one builder")
	var both sync.WaitGroup
	for _, word := range []string{"one", "two"} {
		both.Go(func() {
			if out, code := b.try("FROM busybox\nRUN echo "+word+"\n", "-"); code != 0 {
				t.Errorf("code %d\n%s", code, out)
			}
		})
	}
	both.Wait()
	count(1)

	t.Log("the umask of the daemon's caller reaches no step or container")
	b.must("FROM busybox\nCOPY <<END /new/file\ntext\nEND\nWORKDIR /work\nUSER 1000\nRUN cat /new/file /etc/resolv.conf /etc/hosts && ls /work\n", "-t", "modes", "-")
	h.MustMinictl("run", "--rm", "modes", "cat", "/new/file", "/etc/resolv.conf", "/etc/hosts")

	t.Log("the client is interrupted")
	p := hang()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	awaitFailure(p, 143, "")
	l.Eventually(patient, func() error {
		if left := append(pidsOf(h, "sleep", "601"), lines(sh(h, "ls /run/minictl/netns"))...); len(left) > 0 {
			return errf("left of the step: %v", left)
		}
		return nil
	})

	t.Log("the builder is killed")
	p = hang()
	sh(h, "kill -9 "+builderPid(t, h)) // as the daemon ends an idle one
	awaitFailure(p, 1, "BuildKit went away")
	awaitClean()
	count(2)

	t.Log("the daemon is killed")
	p = hang()
	builder := h.Path("/proc/" + builderPid(t, h))
	h.KillDaemon()
	awaitFailure(p, 1, "BuildKit went away")
	l.Eventually(patient, func() error {
		if _, err := os.Stat(builder); err == nil { // it is the last of its namespace to go
			return errf("the builder outlives the daemon")
		}
		return nil
	})
	h.RestartDaemon()
	awaitClean()
	count(3)

	t.Log("containerd lacks the layers of the cache's databases")
	h.StopDaemon()
	sh(h, "cd /var/lib/minictl/builder/* && printf another >workerid")
	h.RestartDaemon()
	count(1)

	t.Log("a database of the cache is damaged")
	h.StopDaemon()
	sh(h, "cd /var/lib/minictl/builder/* && yes | head -c 65536 >metadata_v2.db")
	h.RestartDaemon()
	b.fails("`minictl builder prune` discards it", "FROM busybox\n", "-")
	if out, warning, code := h.Minictl("system", "df"); code != 0 || !strings.Contains(warning, "the build cache is not counted") {
		t.Errorf("df: code %d\n%s%s", code, out, warning)
	}
	if _, _, code := h.Minictl("builder", "prune", "-f", "--filter", "until=1h"); code == 0 {
		t.Error("a prune that is to spare some of the cache discards it")
	}
	h.MustMinictl("system", "prune", "-f")
	count(1)
}

// TestCacheMountWhileMeasured checks that a step gets its cache mount, not an empty one, while BuildKit measures the cache.
func TestCacheMountWhileMeasured(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	b := minictlBuilder(t, h)

	// Many files make a measurement last until the next step begins.
	const run = "RUN --mount=type=cache,target=/c "
	b.must("FROM busybox\n"+run+"cd /c && seq 50000 | xargs touch\n", "-")

	for name, command := range map[string][]string{
		"df":    {"system", "df"},
		"prune": {"builder", "prune", "-f", "--keep-storage", "10GB"},
	} {
		var built atomic.Bool
		var measuring sync.WaitGroup
		measuring.Go(func() {
			for !built.Load() {
				if _, message, code := h.Minictl(command...); code != 0 || strings.Contains(message, "is not counted") {
					t.Errorf("%s: code %d: %s", name, code, message)
					return
				}
			}
		})

		// The echo steps leave the mount unused, so that a measurement can lock it. The name keeps the steps from being cached.
		steps := strings.Repeat("RUN echo "+name+"\n"+run+"test -e /c/1\n", 4)
		out, code := b.try("FROM busybox\n"+steps, "-")
		built.Store(true)
		measuring.Wait()
		if code != 0 {
			t.Fatalf("the build beside %s: code %d\n%s", name, code, out)
		}
	}
}

// TestBuildFillsDisk checks that a build ends at the disk's reserve, and gives the space back.
func TestBuildFillsDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := l.Host("host1")
	disk := filepath.Join(t.TempDir(), "disk")
	sh(h, "truncate -s 200m "+disk+" && PATH=$PATH:/usr/sbin mkfs.ext4 -q -m 20 "+disk+" && mkdir /run/disk && mount -o loop "+disk+" /run/disk")
	h.Daemon("--data-root", "/run/disk/minictl")
	loadImages(t, h)

	// The step takes all that is free, but not the blocks that ext4 keeps for root. So nothing depends on how soon it is ended.
	b := minictlBuilder(t, h)
	b.fails("no space left on device: the last", "FROM busybox\nRUN fallocate -l $(df -k / | awk 'NR==2 {print $4}')K /much; sleep 601\n", "-")

	l.Eventually(patient, func() error {
		if cache := lines(h.MustMinictl("system", "df", "--format", "{{.TotalCount}}"))[3]; cache != "0" {
			return errf("%s records are left in the cache", cache)
		}
		if free, _ := strconv.Atoi(strings.TrimSpace(sh(h, "df -m --output=avail /run/disk | tail -1"))); free < 50 {
			return errf("%d MB are free", free)
		}
		return nil
	})
	h.MustMinictl("run", "--rm", "busybox", "true")
}

// TestExternalBuilder gives one daemon another's BuildKit, which is as good as a buildkitd.
func TestExternalBuilder(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	shared, err := os.MkdirTemp("", "builder")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(shared) })

	h := start(t, l, "host1", "--buildkit", "unix://"+shared+"/buildkit.sock")
	b := minictlBuilder(t, h)
	b.fails(`BuildKit at unix://.* does not answer: .*start buildkitd`, "FROM busybox\n", "-")
	b.fails(`does not support --secret: .*--buildkit`, "FROM busybox\n", "--secret", "id=HOME", "-")
	wantMatch(t, "system prune", h.MustMinictl("system", "prune", "-f"), "Total reclaimed space: 0B")

	far := l.Host("far")
	sh(far, "mkdir -p /run/minictl/builder && mount --bind "+shared+" /run/minictl/builder")
	far.Daemon()
	minictlBuilder(t, far).must("FROM scratch\n", "-") // starts it

	b.must("", "-t", "app:1", folder(t, map[string]string{"Dockerfile": "FROM busybox\nCOPY a /\nRUN cat /a /a >/b\n", "a": "far"}))
	wantMatch(t, "the image", h.MustMinictl("run", "--rm", "app:1", "cat", "/b"), "^farfar$")

	served, tar := packable(t)
	b.must(sh(h, tar+"-H pax Dockerfile .dockerignore *.key | tee pax.tar"), "-f", "Dockerfile", "-")
	h.Start("busybox", "httpd", "-f", "-p", "127.0.0.1:8083", "-h", served)
	awaitPorts(t, l, h, "8083")
	b.must("", "-f", "Dockerfile", "http://127.0.0.1:8083/pax.tar")
	b.must("", folder(t, map[string]string{
		"Dockerfile": "FROM busybox\nCOPY . /src\nRUN test \"$(ls /src)\" = dist\n", "dist": "", "secret": "",
		".dockerignore": "Dockerfile*\ndist", "Dockerfile.dockerignore": "Dockerfile*\nsecret",
	}))
	b.must("FROM busybox AS httpd\nRUN touch /stage\nFROM httpd\nRUN test -e /stage\n", "-") // not the image of that name
	b.fails("rename the stage", "FROM busybox AS busybox\n", "-")
	sdk(t, h, "build")

	// One service's image is made from another's, whose tag moves only with the release.
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", "services: {app: {build: {dockerfile: App}, scale: 0, network_mode: none}, base: {build: ., scale: 0, network_mode: none}}")
	p.write("Dockerfile", "FROM busybox\nCOPY a /\n")
	p.write("App", "FROM shop-base\nLABEL a=1\n")
	for _, text := range []string{"one", "three"} {
		p.write("a", text)
		p.run(h, 0, "minictl deploy")
		wantMatch(t, "the service's image", h.MustMinictl("run", "--rm", "shop-app", "cat", "/a"), "^"+text+"$")
	}
}
