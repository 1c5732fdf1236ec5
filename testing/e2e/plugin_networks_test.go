package e2e

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/plugin"
	"github.com/minictl/minictl/testing/tier"
)

// wantDiagnosis runs doctor, and matches its output as one line.
func wantDiagnosis(t *testing.T, h *lab.Host, args string, code int, pattern string) {
	t.Helper()
	out, errOut, got := h.Minictl(strings.Fields("doctor " + args)...)
	if got != code {
		t.Errorf("doctor %s on %s: code %d, want %d: %s%s", args, h.Name(), got, code, out, errOut)
		return
	}
	wantMatch(t, "doctor "+args, strings.Join(strings.Fields(out), " "), pattern)
}

// managerAndWorker returns a cluster in which doctor finds nothing.
func managerAndWorker(t *testing.T) (l *lab.Lab, manager, worker *lab.Host) {
	t.Helper()
	l = lab.New(t)
	l.UseDisks()
	manager, worker = start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	return l, manager, worker
}

// TestDoctorCNI traces across networks that each host creates for itself, and whose subnets minictl does not know.
func TestDoctorCNI(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l, h1, h2 := managerAndWorker(t)
	hosts := []*lab.Host{h1, h2}
	for i, h := range hosts {
		h.MustRun("sh", "-c", "mkdir /run/cni-bin && ln -s /usr/lib/cni/bridge /run/cni-bin/calico")
		h.MustRun("ip", "route", "add", fmt.Sprintf("10.244.%d.0/24", 2-i), "via", hosts[1-i].Addr().String())
		conf := confFile(t, h, "pods.conflist", fmt.Sprintf(podShape, "calico", fmt.Sprintf("10.244.%d.0/24", 1+i)))
		h.MustMinictl("network", "create", "-d", "cni", "-o", "conf="+conf, "-o", "bin-path=/run/cni-bin:/usr/lib/cni", "cal")
		h.MustMinictl("run", "-d", "--name", "box"+itoa(1+i), "--network", "cal", "busybox", "sleep", "600")
	}
	h1.MustMinictl("run", "-d", "--name", "near", "--network", "cal", "busybox", "sleep", "600")
	awaitPing(t, l, h1, "box1", "box2")
	awaitPing(t, l, h2, "box2", "box1")

	const fine = `ok: cal; the plugin calico takes over .* Nothing is wrong`
	wantDiagnosis(t, h1, "box1 near", 0, fine)
	wantDiagnosis(t, h1, "box1 box2", 0, fine)
	wantDiagnosis(t, h2, "box2 box1", 0, fine)
	wantDiagnosis(t, h1, "box2 box1:80", 2, `Nothing in box1 listens on port 80`)

	for i, h := range hosts { // without names, a worker announces no address
		conf := confFile(t, h, "own.conf", fmt.Sprintf(ownBridge, 1+i))
		h.MustMinictl("network", "create", "-d", "cni", "-o", "conf="+conf, "own")
		h.MustMinictl("run", "-d", "--name", "own"+itoa(1+i), "--network", "own", "busybox", "sleep", "600")
	}
	wantDiagnosis(t, h1, "own1 own2", 0, `skipped: only the worker host2 says .* minictl --node host1 exec own1 ping 10\.245\.2\.2`)

	h1.MustRun("ip", "route", "replace", "blackhole", "10.244.2.0/24")
	wantDiagnosis(t, h1, "box1 box2", 2, `failed: plugin-path .* The plugin calico carries the packets .* ports of its own\.$`)

	h2.MustRun("mv", "/run/cni-bin", "/run/away")
	wantMatch(t, "info", h2.MustMinictl("info", "-f", "{{.Warnings}}"), `network cal waits for its plugin: CNI plugin "calico" is in none`)
	wantDiagnosis(t, h1, "", 1, `On host2, network cal waits for its plugin: .*calico`)
	h2.MustRun("mv", "/run/away", "/run/cni-bin")

	if err := os.WriteFile(h1.Path("/run/status.sh"), []byte(statusPlugin), 0o644); err != nil {
		t.Fatal(err)
	}
	h1.MustRun("install", "/run/status.sh", "/run/cni-bin/agent")
	conf := confFile(t, h1, "agent.conf", `{"name": "agent", "cniVersion": "1.1.0", "type": "agent"}`)
	h1.MustMinictl("network", "create", "-d", "cni", "-o", "conf="+conf, "-o", "bin-path=/run/cni-bin", "net2")
	h1.MustRun("touch", "/run/agent-down")
	wantMatch(t, "info", h1.MustMinictl("info", "-f", "{{.Warnings}}"), `network net2 waits for its plugin: CNI plugin agent: STATUS: no agent`)
}

const ownBridge = `{"name": "own", "cniVersion": "1.0.0", "type": "bridge", "bridge": "own0",
	"ipam": {"type": "host-local", "dataDir": "/run/own", "subnet": "10.245.%d.0/24"}}`

// statusPlugin is a CNI plugin that says when its daemon is down.
const statusPlugin = `#!/bin/sh
[ -e /run/agent-down ] && echo '{"code": 50, "msg": "no agent"}' && exit 1
echo '{"cniVersion": "1.1.0", "supportedVersions": ["1.1.0"]}'
`

// TestDoctorPlugins covers Docker plugins: local ones that connect the hosts or do not, Calico's pool, and one that hangs or has
// died and left its socket, as Weave does.
func TestDoctorPlugins(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l, h1, h2 := managerAndWorker(t)
	hosts := []*lab.Host{h1, h2}
	var mesh *testPlugin
	for i, h := range hosts {
		mesh = startPlugin(t, l, h, "mesh", plugin.Options{})
		startPlugin(t, l, h, "calico", plugin.Options{As: plugin.Calico, Engine: lab.Socket, Scope: "global"})
		bridge := "pn" + h.MustMinictl("network", "create", "-d", "mesh", "--subnet", "10.32.0.0/24", "net1")[:8]
		h.MustRun("ip", "link", "add", "mesh0", "up", "master", bridge, "type", "vxlan", "id", "7", "dstport", "4799", "remote", hosts[1-i].Addr().String())
		h.MustMinictl("run", "-d", "--name", "box"+itoa(1+i), "--network", "net1", "--ip", "10.32.0."+itoa(11+i), "busybox", "sleep", "600")
	}
	awaitPing(t, l, h1, "box1", "10.32.0.12")
	wantDiagnosis(t, h1, "box1 box2", 0, `ok: net1, by address only; the plugin mesh takes over .* Nothing is wrong`)

	h1.MustMinictl("run", "-d", "--name", "twin", "--network", "net1", "--ip", "10.32.0.12", "busybox", "sleep", "600")
	wantDiagnosis(t, h1, "box1 box2", 2, `each have their own network net1, and both have given out 10.32.0.12`)
	h1.MustMinictl("rm", "-f", "twin")

	h1.MustMinictl("network", "create", "-d", "calico", "--ipam-driver", "calico", "cal")
	wantDiagnosis(t, h1, "", 0, `Nothing is wrong`)

	mesh.signal(syscall.SIGSTOP)
	wantDiagnosis(t, h1, "", 1, `On host2, network net1 waits for its plugin: .*plugin mesh cannot be reached: no answer within`)

	mesh.signal(syscall.SIGKILL)
	h2.MustRun("ip", "link", "del", "mesh0")
	wantMatch(t, "info", h2.MustMinictl("info", "-f", "{{.Warnings}}"), `network net1 waits for its plugin: plugin mesh cannot be reached`)
	wantDiagnosis(t, h1, "box1 box2", 2, `failed: plugin-down The plugin of network net1 on host2 does not answer\. On host2, .*plugin mesh .* leave those that run alone\.$`)

	mesh.start(plugin.Options{})
	wantDiagnosis(t, h1, "", 0, `Nothing is wrong`)

	h1.MustMinictl("network", "create", "-d", "calico", "--ipam-driver", "calico", "--subnet", "10.92.0.0/16", "calnet")
	h1.MustMinictl("service", "create", "-q", "--name", "web", "--network", "calnet", "--endpoint-mode", "dnsrr", "--update-monitor", "1ms",
		"--constraint", "node.role==manager", "-p", "mode=host,target=80,published=8080", "httpd")
	wantDiagnosis(t, h1, "", 1, `does not say that it forwards the ports of service web`)
}

const pluginStack = `
services:
  db:
    image: busybox
    command: httpd -f
    stop_signal: SIGKILL
    deploy: {replicas: 2, endpoint_mode: %s}
networks:
  default: {%s}
`

// TestServiceOnPlugin runs a service and a stack on a plugin's global network, with replicas on a manager and on a worker.
func TestServiceOnPlugin(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l, h1, h2 := managerAndWorker(t)
	hosts := []*lab.Host{h1, h2}
	for _, h := range hosts {
		startPlugin(t, l, h, "third", plugin.Options{Scope: "global", Reach: "global"})
	}

	// Each host has a replica, to which the names give both, and which reaches both.
	wantReplicas := func(service string, names ...string) {
		t.Helper()
		var replicas, addrs []string
		for _, h := range hosts {
			replica := strings.TrimSpace(h.MustMinictl("ps", "--format", "{{.Names}}", "-f", "label=com.docker.swarm.service.name="+service))
			addr := h.MustMinictl("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", replica)
			replicas, addrs = append(replicas, replica), append(addrs, strings.TrimSpace(addr))
		}

		for i, h := range hosts {
			awaitPing(t, l, h, replicas[i], replicas[1-i])
			for _, name := range names {
				found := strings.Fields(h.MustMinictl("exec", replicas[i], "nslookup", "-type=a", name+"."))
				if !slices.Contains(found, addrs[0]) || !slices.Contains(found, addrs[1]) {
					t.Errorf("%s on %s is %v, want %v", name, h.Name(), found, addrs)
				}
			}
		}
	}

	const refusal = `cannot have a virtual address on network \w+ of the plugin third.* dnsrr`
	h1.MustMinictl("network", "create", "-d", "third", "gw")
	wantMatch(t, "the scope, as in the releases", h1.MustMinictl("network", "inspect", "-f", "{{.Scope}}", "gw"), `^global`)
	fails(t, h1, 1, refusal, "service", "create", "--name", "web", "--network", "gw", "busybox")
	h1.MustMinictl("service", "create", "--name", "web", "--network", "name=gw,alias=www", "--endpoint-mode", "dnsrr", "--mode", "global",
		"--stop-signal", "KILL", "--update-monitor", "1ms", "busybox", "httpd", "-f")
	wantReplicas("web", "web", "www", "tasks.web")
	wantDiagnosis(t, h2, "web www:80", 0, `replicas of web ok: 2 .* the plugin third takes over`)
	fails(t, h1, 1, refusal, "service", "update", "--endpoint-mode", "vip", "web")
	fails(t, h1, 1, "in use by service", "network", "rm", "gw")
	h1.MustMinictl("service", "rm", "web")

	deploy := func(mode, network string) []string {
		if err := os.WriteFile(h1.Path("/run/shop.yml"), fmt.Appendf(nil, pluginStack, mode, network), 0o644); err != nil {
			t.Fatal(err)
		}
		return []string{"deploy", "-f", "/run/shop.yml", "-p", "shop"}
	}
	for _, network := range []string{"driver: third", "name: gw, external: true"} {
		_, errOut, _ := h1.Minictl(deploy("vip", network)...)
		wantMatch(t, network, errOut, refusal)
	}
	h1.MustMinictl("network", "rm", "gw")
	wantMatch(t, "what the refusal left", h1.MustMinictl("service", "ls", "-q")+h1.MustMinictl("network", "ls", "-q", "-f", "driver=third"), `^$`)

	h1.MustMinictl(deploy("dnsrr", "driver: third")...)
	wantReplicas("shop_db", "tasks.db")
	h1.MustMinictl("stack", "rm", "shop")
}
