package e2e

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// imagesOf returns the IDs of a host's images in some repositories.
func imagesOf(h *lab.Host, pattern string) []string {
	return slices.Compact(slices.Sorted(slices.Values(lines(h.MustMinictl("images", "-q", "--filter", "reference="+pattern)))))
}

// TestDeployImages follows the tags and the images of a stack through builds, a rejected release, a rollback and a lost host.
func TestDeployImages(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	p := newAppFolder(t, "shop")

	p.write("compose.yaml", `
services:
  web:
    build: .
    network_mode: none
    restart: always
    stop_signal: KILL
    depends_on: {migrate: {condition: service_completed_successfully}}
    deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host1]}}
  migrate: {build: ., network_mode: none, command: grep -v bad /version, deploy: {placement: {constraints: [node.hostname==host1]}}}
  tool: {build: {dockerfile: Tool, additional_contexts: {app: "service:web"}, pull: true}, network_mode: none, scale: 0}
`)
	p.write("Dockerfile", "FROM busybox\nCOPY version /\nRUN --network=none cat /proc/sys/kernel/random/uuid > /built\nCMD [\"sleep\", \"3600\"]\n")
	p.write("Tool", "FROM app\nLABEL tool=1\n")
	version := func(text string) { // of one size and time
		p.write("version", text+"\n")
		if err := os.Chtimes(filepath.Join(p.dir, "version"), time.Time{}, time.Unix(1e9, 0)); err != nil {
			t.Fatal(err)
		}
	}
	is := func(want string) {
		t.Helper()
		for _, line := range []string{"run --rm --network none shop-web", "run --rm --network none shop-tool", "service exec shop_web"} {
			if got := p.run(h1, 0, "minictl "+line+" cat /version"); got != want+"\n" {
				t.Errorf("%s has the version %q, want %s", line, got, want)
			}
		}
	}
	builds := func(h *lab.Host, code int, flags string, want int) string {
		t.Helper()
		out := p.run(h, code, "minictl deploy "+flags)
		if got := strings.Count(out, "Building "); got != want {
			t.Errorf("%d builds, want %d:\n%s", got, want, out)
		}
		return out
	}

	version("one")
	builds(h1, 0, "", 2)
	is("one")
	version("two")
	builds(h1, 0, "", 2)
	is("two")

	p.write("README", "no build reads this")
	wantMatch(t, "no change", builds(h1, 0, "", 0), `shop is up to date`)
	wantMatch(t, "no change, without a cache", builds(h2, 0, "", 0), `shop is up to date`)
	wantMatch(t, "--build", builds(h1, 0, "--build", 2), `shop is up to date`)

	version("bad")
	builds(h1, 1, "", 2)
	p.run(h1, 0, "minictl service update --force shop_web")
	is("two")
	wantMatch(t, "a way to the rejected build", p.run(h1, 1, "minictl service rollback -d shop_migrate"), `does not have a previous spec`)

	p.run(h1, 0, "minictl stack rollback shop")
	is("one")

	// A stage may have its base's name.
	p.write("Stage", "FROM other-base AS other-base\nRUN --network=none cp /version /copy\nONBUILD COPY a /\n")
	p.write("other.yaml", "services: {app: {build: {dockerfile: Stage}, scale: 0, network_mode: none}, base: {build: ., scale: 0, network_mode: none}}")
	builds(h1, 0, "-p other -f other.yaml", 2)
	wantMatch(t, "a stage on a new base", p.run(h1, 0, "minictl run --rm --network none other-app cat /copy"), `^bad\n$`)

	// A pull policy puts an image from elsewhere first.
	h1.MustMinictl("tag", "busybox", "published:1")
	p.write("other.yaml", "services: {app: {image: 'published:1', build: ., pull_policy: missing, network_mode: none, scale: 0}}")
	wantMatch(t, "a pull policy", builds(h1, 0, "-p other -f other.yaml", 0), `other_app is not built`)

	// A pull moves its tag only with a release, too.
	addr := labRegistry(t, l, h1)
	if err := os.CopyFS(h2.Path("/etc/docker/certs.d"), os.DirFS(h1.Path("/etc/docker/certs.d"))); err != nil {
		t.Fatal(err)
	}
	for _, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("login", "-u", "joe", "-p", "secret", addr)
	}
	app := addr + "/app:1"
	pulls := func(text string, code int, want string) {
		t.Helper()
		version(text)
		p.run(h2, 0, "minictl build -q --push -t "+app+" . && minictl rmi -f "+app)
		p.run(h1, code, "minictl deploy -p pulled -f pulled.yaml --pull always")
		if got := h1.MustMinictl("run", "--rm", "--network", "none", "--pull", "never", app, "cat", "/version"); got != want+"\n" {
			t.Errorf("after the pull of %s, the tag has the version %q, want %s", text, got, want)
		}
	}
	p.write("pulled.yaml", `services: {check: {image: "`+app+`", network_mode: none, command: grep -v bad /version,
  deploy: {mode: replicated-job, restart_policy: {condition: none}, placement: {constraints: [node.hostname==host1]}}}}`)
	pulls("1st", 0, "1st")
	pulls("2nd", 0, "2nd")
	pulls("bad", 1, "2nd")

	// Only a host that is down has the image.
	version("far")
	p.write("other.yaml", `services: {app: {build: ., network_mode: none, restart: always, scale: 0,
  deploy: {placement: {constraints: [node.hostname==host2]}}}}`)
	builds(h2, 0, "-p other -f other.yaml --confirm other", 1)
	h2.Halt()
	p.run(h1, 0, "minictl service update -d --replicas 1 --constraint-rm node.hostname==host2 other_app")
	l.Eventually(deployTime, func() error {
		if out := h1.MustMinictl("service", "ps", "--no-trunc", "other_app"); !strings.Contains(out, "no host that is up has it (down: host2)") {
			return errf("the tasks are\n%s", out)
		}
		return nil
	})
}

// TestDeploysKeepTheDiskFlat makes more deploys than releases are kept: 14, or MINICTL_TEST_DEPLOYS.
func TestDeploysKeepTheDiskFlat(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	deploys, err := strconv.Atoi(cmp.Or(os.Getenv("MINICTL_TEST_DEPLOYS"), "14"))
	if err != nil {
		t.Fatal(err)
	}

	l := lab.New(t)
	h1, h2 := start(t, l, "host1"), start(t, l, "host2")
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, h1, h2)

	const kept, change = 10, 1 << 20
	p := newAppFolder(t, "shop")
	p.write("Dockerfile", "FROM busybox\nCOPY version change /\nCMD [\"sleep\", \"3600\"]\n")
	p.write("compose.yaml", `
services:
  web:
    build: .
    network_mode: none
    restart: always
    stop_signal: KILL
    deploy: {update_config: {monitor: 1ms}, placement: {constraints: [node.hostname==host2]}}
`)

	// This includes the builder's cache. Databases never shrink, and are left out.
	usage := func(h *lab.Host) (size int) {
		const files = `find /var/lib/minictl/containerd -xdev -type f ! -name '*.db' -printf '%i %s\n' | sort -u | cut -d' ' -f2`
		out, _, _ := h.Run(t.Context(), "sh", "-c", files) // which may miss a file that is being removed
		for _, line := range lines(out) {
			n, _ := strconv.Atoi(line)
			size += n
		}
		return size
	}
	settles := func(h *lab.Host, images, size int) {
		t.Helper()
		l.Eventually(deployTime, func() error {
			if n, used := len(imagesOf(h, "shop-web")), usage(h); n != images || used > size {
				return errf("%s has %d images in %d bytes, want %d in %d:\n%s", h.Name(), n, used, images, size, h.MustMinictl("images"))
			}
			return nil
		})
	}

	full := map[*lab.Host]int{}
	for n := 1; n <= deploys; n++ {
		noise := make([]byte, change)
		rand.Read(noise)
		p.write("change", string(noise))
		p.write("version", fmt.Sprint(n))
		p.run(h1, 0, "minictl deploy")

		if n == 1 {
			h1.MustMinictl("tag", "shop-web", "mine")
		}
		if n == kept { // host1 will also keep the user's image: as a blob, and unpacked
			full[h1], full[h2] = usage(h1)+2*change, usage(h2)
		}
		if n%kept == 0 {
			for _, h := range []*lab.Host{h1, h2} {
				t.Logf("after %d deploys, %s has %d images in %d bytes", n, h.Name(), len(imagesOf(h, "shop-web")), usage(h))
			}
		}
	}
	for h, size := range full {
		settles(h, kept, size+change/2)
	}

	if got := h1.MustMinictl("run", "--rm", "--network", "none", "mine", "cat", "/version"); got != "1" {
		t.Errorf("the user's image has the version %q", got)
	}

	for _, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("system", "prune", "-af")
	}
	oldest := fmt.Sprint(deploys - kept + 1)
	p.run(h1, 0, "minictl stack rollback shop --to "+oldest)
	if got := h1.MustMinictl("service", "exec", "shop_web", "cat", "/version"); got != oldest {
		t.Errorf("after the rollback to %s, the version is %q", oldest, got)
	}

	// A host that was down catches up, and the last tag stays.
	l.Eventually(deployTime, func() error {
		if got := h2.MustMinictl("run", "--rm", "--network", "none", "shop-web", "cat", "/version"); got != oldest {
			return errf("the worker's tag has the version %q", got)
		}
		return nil
	})
	h2.StopDaemon()
	h1.MustMinictl("stack", "rm", "--detach", "shop")
	h2.Daemon()
	for h, size := range full {
		settles(h, 1, size-kept*change)
	}
}
