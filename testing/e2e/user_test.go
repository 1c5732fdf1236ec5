package e2e

import (
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestUserFromPasswd checks that a numeric user gets its group and home from the container's own passwd, which is an
// absolute symlink here.
func TestUserFromPasswd(t *testing.T) {
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	const identity = `echo "[$(id -u):$(id -g) $HOME]"`
	const added, unknown = `\[1000:2000 /app\]`, `\[1000:0 /\]`

	h.MustDocker("run", "-d", "--name", "web", "-u", "1000", "busybox", "sleep", "600")
	h.MustDocker("exec", "-u", "0", "web", "sh", "-c", "echo app:x:1000:2000::/app:/bin/sh >/users && ln -sf /users /etc/passwd")
	wantMatch(t, "exec", h.MustDocker("exec", "web", "sh", "-c", identity), added)

	h.MustDocker("restart", "-t", "0", "web")
	wantMatch(t, "after a restart", h.MustDocker("exec", "web", "cat", "/proc/1/status"), `Gid:\s+2000\s`)
	wantMatch(t, "another container", h.MustDocker("run", "--rm", "-u", "1000", "busybox", "sh", "-c", identity), unknown)

	h.MustDocker("create", "--name", "copied", "-u", "1000", "busybox", "sh", "-c", identity)
	h.MustDocker("cp", "web:/users", "/run/users")
	h.MustDocker("cp", "/run/users", "copied:/etc/passwd")
	wantMatch(t, "a file copied in before the start", h.MustDocker("start", "-a", "copied"), added)

	h.MustDocker("commit", "web", "linked")
	wantMatch(t, "the committed image", h.MustDocker("run", "--rm", "linked", "sh", "-c", identity), added)
}

// A restarted replica has its own files, so the image's cached passwd does not apply.
func TestRestartedReplicaUsesItsOwnPasswd(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `
services:
  web:
    image: busybox
    user: "1000"
    command: sh -c 'echo group $$(id -g) home $$HOME; exec sleep 1d'
    init: true
    deploy: {restart_policy: {delay: 10ms}, update_config: {monitor: 100ms}}
`)
	const logs = "minictl compose logs --no-log-prefix"
	p.run(h, 0, "minictl deploy")
	p.awaitMatch(l, h, logs, "^group 0 home /\n$")

	p.run(h, 0, "minictl exec -u 0 $(minictl compose ps -q) sh -c 'echo app:x:1000:2000::/app:/bin/sh >>/etc/passwd'")
	p.run(h, 0, "minictl restart $(minictl compose ps -q)")
	p.awaitMatch(l, h, logs, "\ngroup .*\n")
	wantMatch(t, "the second start", p.run(h, 0, logs), "\ngroup 2000 home /app\n$")
}
