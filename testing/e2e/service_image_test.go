package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestServiceImage asks the containers which version they are, while tags move, a registry refuses and a host dies.
func TestServiceImage(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	addr := labRegistry(t, l, h1)
	app := addr + "/app:latest"

	build := func(h *lab.Host, tag, version string) {
		h.MustMinictl("run", "--name", "src", "--network", "none", "busybox", "sh", "-c", "echo "+version+" > /version")
		h.MustMinictl("commit", "-c", `CMD ["sleep", "600"]`, "-c", "STOPSIGNAL KILL", "src", tag)
		h.MustMinictl("rm", "src")
	}
	runs := func(h *lab.Host, service, want string) {
		t.Helper()
		l.Eventually(time.Minute, func() error {
			id := strings.TrimSpace(h.MustMinictl("ps", "-q", "--filter", "name=^"+service))
			if got, errs, _ := h.Minictl("exec", id, "cat", "/version"); got != want+"\n" {
				return errf("%s on %s is %q, want %s: %s", service, h.Name(), got, want, errs)
			}
			return nil
		})
	}
	says := func(client func(...string) (string, string, int), command, pattern string) {
		t.Helper()
		_, errs, code := client(strings.Fields(command)...)
		if code != 0 {
			t.Fatalf("%s: %d, %s", command, code, errs)
		}
		wantMatch(t, command, errs, pattern)
	}

	h1.MustMinictl("login", "-u", "joe", "-p", "secret", addr)
	build(h1, "first", "v1")
	release := func(version string) {
		build(h1, app, version)
		h1.MustMinictl("push", app)
		h1.MustMinictl("rmi", app)
	}
	release("v2")
	h1.MustMinictl("tag", "first", app)
	says(h1.Minictl, "service create -d --name web --constraint node.hostname==host1 --with-registry-auth --no-resolve-image "+app, "push it")
	runs(h1, "web", "v2")

	release("v3")
	says(h1.Docker, "service update -d --force web", "^$")
	runs(h1, "web", "v3")
	release("v4")
	says(h1.Minictl, "service update -d --image "+app+" web", "^$") // with the stored credentials
	runs(h1, "web", "v4")

	// host2 does not trust the registry.
	says(h2.Docker, "service update -d --image "+app+" web", "(?s)certificate.*keeps the image")
	stack := filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(stack, []byte("services: {a: {image: '"+app+"', deploy: {replicas: 0}}}"), 0o644); err != nil {
		t.Fatal(err)
	}
	says(h2.Minictl, "stack deploy -d -c "+stack+" s", "(?s)certificate.*No host has it")
	runs(h1, "web", "v4")

	// An image without a registry, which only host2 has and runs.
	build(h2, "shop", "v1")
	says(h1.Docker, "service create -d --name shop --constraint node.hostname==host2 shop", "^$")
	runs(h2, "shop", "v1")
	build(h2, "shop", "v2")
	says(h1.Minictl, "service update -d --force shop", "^$")
	runs(h2, "shop", "v2")

	h1.MustMinictl("service", "update", "-d", "--constraint-rm", "node.hostname==host2", "shop")
	var id string
	l.Eventually(time.Minute, func() error {
		if id = strings.TrimSpace(h1.MustMinictl("images", "-q", "shop")); id == "" {
			return errf("host1 has no spare copy")
		}
		return nil
	})
	h1.MustMinictl("image", "prune", "-af")
	h1.MustMinictl("node", "update", "--availability", "pause", "host1")
	h2.Halt()
	fails(t, h1, 1, "service shop needs the image", "rmi", id)
	h1.MustMinictl("node", "update", "--availability", "active", "host1")
	runs(h1, "shop", "v2")
}
