package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestDockerPaths mounts docker's socket and volumes, as Traefik and Portainer's agent do.
func TestDockerPaths(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")

	run := func(name string, flags ...string) {
		h.MustMinictl(append(append([]string{"run", "-d", "--name", name}, flags...), "busybox", "sleep", "1h")...)
	}
	socketOf := func(name string) string {
		return fmt.Sprintf("/proc/%s/root/api.sock", strings.TrimSpace(h.MustMinictl("inspect", "-f", "{{.State.Pid}}", name)))
	}
	reach := func(names ...string) {
		t.Helper()
		for _, name := range names {
			h.MustMinictl("-H", "unix://"+socketOf(name), "ps")
		}
	}

	run("proxy", "--read-only", "--restart", "always", "-v", "/var/run/docker.sock:/api.sock:ro")
	run("own", "--restart", "always", "-v", lab.Socket+":/api.sock")
	run("agent", "--mount", "type=bind,src=//run/docker.sock,dst=/api.sock", "--mount", "type=bind,src=/var/lib/docker/volumes,dst=/volumes")
	reach("proxy", "own", "agent")

	h.MustMinictl("volume", "create", "later")
	h.MustMinictl("exec", "agent", "test", "-d", "/volumes/later/_data")
	h.MustRun("test", "!", "-e", "/run/docker.sock", "-a", "!", "-e", "/var/lib/docker")

	for _, end := range []func(){h.StopDaemon, h.KillDaemon} {
		end()
		h.RestartDaemon()
		reach("proxy", "own", "agent")
	}
	wantMatch(t, "mounts", h.MustMinictl("exec", "proxy", "grep", "api.sock", "/proc/mounts"), `^\S+ /api.sock \S+ ro\b.*\n$`)

	h.Halt()
	h.Boot()
	h.RestartDaemon()
	l.Eventually(patient, func() error {
		if up := lines(h.MustMinictl("ps", "-q", "-f", "status=running")); len(up) != 2 {
			return errf("running: %v", up)
		}
		return nil
	})
	reach("proxy", "own")

	// Another engine's socket is mounted as asked, but not one that it has left behind.
	docker, err := net.ListenUnix("unix", &net.UnixAddr{Name: h.Path("/run/docker.sock")})
	if err != nil {
		t.Fatal(err)
	}
	docker.SetUnlinkOnClose(false)
	run("beside", "-v", "/var/run/docker.sock:/api.sock")
	h.MustRun("test", socketOf("beside"), "-ef", "/run/docker.sock")

	// A container keeps the socket that it was created with, and a stack gets minictl's unless it asks for the other.
	p := newAppFolder(t, "tools")
	p.write("compose.yaml", `
x-tool: &tool {image: busybox, command: sleep 1h, init: true, network_mode: none, deploy: {update_config: {monitor: 1ms}},
  volumes: ["/var/run/docker.sock:/api.sock", "/var/lib/docker/volumes:/volumes:ro"]}
services:
  guessed: {<<: *tool, container_name: guessed}
  given: {<<: *tool, container_name: given, x-docker-socket: docker}
`)
	h.MustRun("mkdir", "-p", "/var/lib/docker/volumes/dockers")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	wantMatch(t, "the plan", p.run(h, 0, "minictl deploy"), `tools_guessed gets minictl's.*x-docker-socket: docker`)
	h.KillDaemon()
	h.RestartDaemon()
	reach("proxy", "guessed")
	h.MustMinictl("exec", "guessed", "test", "-d", "/volumes/later")
	h.MustMinictl("exec", "given", "test", "-d", "/volumes/dockers")
	h.MustRun("test", socketOf("given"), "-ef", "/run/docker.sock")

	_ = docker.Close()
	run("after", "-v", "/var/run/docker.sock:/api.sock")
	reach("after")
}
