package e2e

import (
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// gpuSpec has each kind of edit that NVIDIA's toolkit writes. The GPU is /dev/net/tun, which a container may not open by default.
const gpuSpec = `cdiVersion: 0.7.0
kind: nvidia.com/gpu
devices:
  - name: "0"
    containerEdits: &gpu
      deviceNodes: [{path: /dev/nvidia0, type: c, major: 10, minor: 200, fileMode: 432, uid: 0, gid: 44}]
      additionalGids: [44]
  - name: all
    containerEdits: *gpu
containerEdits:
  env: [NVIDIA_VISIBLE_DEVICES=void]
  mounts: [{hostPath: /run/libcuda.so.9, containerPath: /opt/libcuda.so.9, options: [ro, nosuid, nodev, rbind, rprivate]}]
  hooks:
    - hookName: createContainer
      path: /bin/sh
      args: [sh, -c, 'ln -sf libcuda.so.9 "$(sed -n "s/.*\"bundle\": *\"\([^\"]*\).*/\1/p")/rootfs/opt/libcuda.so"']
`

func installGPU(h *lab.Host) {
	h.MustRun("sh", "-c", `mkdir -p /run/cdi && echo cuda >/run/libcuda.so.9 && printf %s "$0" >/run/cdi/nvidia.yaml`, gpuSpec)
}

// usesGPU runs a command, completed by a script that needs all of gpuSpec's edits.
func usesGPU(t *testing.T, client func(...string) string, command string) {
	t.Helper()
	args := append(strings.Fields(command), "sh", "-ec", `true <>/dev/nvidia0; cat /opt/libcuda.so; echo $NVIDIA_VISIBLE_DEVICES`)
	wantMatch(t, command, client(args...), `^cuda\nvoid\n$`)
}

// TestGPUs gives a worker a GPU, uses it from containers and a compose file, and takes it away for a while.
func TestGPUs(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager := start(t, l, "host1", "--cdi-spec-dir", "")
	worker := start(t, l, "host2", "--cdi-spec-dir", "/run/cdi")
	worker.UseRunc() // as node add chooses for a host with a GPU
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	await := func(command, want string) {
		t.Helper()
		l.Eventually(patient, func() error {
			if out := manager.MustMinictl(strings.Fields(command)...); !strings.Contains(out, want) {
				return errf("%s lacks %q:\n%s", command, want, out)
			}
			return nil
		})
	}

	app := newAppFolder(t, "ai")
	app.write("compose.yaml", `services:
  model:
    image: busybox
    command: sleep inf
    init: true
    restart: always
    container_name: model
    gpus: all
    deploy: {update_config: {monitor: 100ms}}
`)
	wantMatch(t, "deploy without a GPU", app.run(manager, 1, "minictl deploy"), `needs a GPU, which no host offers`)
	fails(t, worker, 125, `needs a GPU, and this host has no CDI devices: install`, "run", "--rm", "--gpus", "all", "busybox", "true")

	installGPU(worker)
	usesGPU(t, worker.MustDocker, "run --rm --gpus all -u nobody busybox")
	usesGPU(t, worker.MustMinictl, "run --rm --device nvidia.com/gpu=0 --read-only busybox")
	usesGPU(t, worker.MustMinictl, "run --rm --runtime nvidia busybox")
	wantMatch(t, "info", worker.MustMinictl("info"), `Discovered Devices:\n  cdi: nvidia.com/gpu=0\n`)

	await("node inspect host2", "nvidia.com/gpu=all")
	wantMatch(t, "deploy", app.run(manager, 0, "minictl deploy"), `needs a GPU, so it runs only on host2`)
	wantMatch(t, "a one-off", app.run(manager, 0, "minictl compose run --rm -T model cat /opt/libcuda.so"), `(?m)^cuda$`)

	// The replica keeps its GPU without the file, and its successor waits for one.
	worker.MustRun("rm", "/run/cdi/nvidia.yaml")
	worker.RestartDaemon()
	usesGPU(t, worker.MustMinictl, "exec -u nobody model")
	worker.MustMinictl("rm", "-f", "model")
	await("service ps --no-trunc ai_model", "missing device on 2 nodes: it needs a GPU")

	installGPU(worker)
	if err := worker.Running().Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	await("service ls", "1/1")
}
