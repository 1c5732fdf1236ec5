package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestEdgeNetwork gives routes to running services on a worker and on a manager, and looks at who reaches whom.
func TestEdgeNetwork(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--encrypt", "--advertise-addr", "eth0")
	joinServingWorker(t, manager, worker)
	manager.MustMinictl("network", "create", "-d", "overlay", "--internal", "back")

	const (
		program = "httpd -p 81 -h /var/www; exec httpd -f -p 80 -h /var/www"
		looks   = "hostname; cat /etc/hosts /etc/resolv.conf; ip route | grep -v mc-edge; ip -o -4 addr | grep -v mc-edge"
	)
	create := func(name, host string, flags ...string) {
		flags = append(flags, "-q", "--name", name, "--constraint", "node.hostname=="+host, "--stop-grace-period", "0s")
		manager.MustMinictl(append(append([]string{"service", "create"}, flags...), "httpd", "sh", "-c", program)...)
	}
	in := func(service, command string) string {
		return manager.MustMinictl("service", "exec", service, "sh", "-c", command)
	}
	route := func(service, text string) {
		manager.MustMinictl("service", "update", "-d", "--label-add", "io.minictl.routes="+text, service)
	}
	address := func(service string) string {
		serviceSays(l, manager, "1\n", service, "ip -o -4 addr | grep -c mc-edge")
		addr, _, _ := strings.Cut(strings.Fields(in(service, "ip -o -4 addr | grep mc-edge"))[3], "/")
		return addr
	}

	create("web", "host2")
	before := in("web", looks)
	route("web", "http://web.internal:80")
	create("api", "host1", "--network", "back", "--label", "io.minictl.routes=http://api.internal:80")
	web, api := address("web"), address("api")

	for _, h := range []*lab.Host{manager, worker} {
		proxyReaches(l, h, web+":80", true)
		proxyReaches(l, h, api+":80", true)
	}
	proxyReaches(l, manager, web+":81", false)
	if got := in("web", "timeout 1 wget -qO- http://"+api+" || ping -c1 -W1 "+api+" >/dev/null || echo apart"); got != "apart\n" {
		t.Errorf("one replica reaches another: %s", got)
	}
	if now := in("web", looks); now != before {
		t.Errorf("a route has changed the replica from\n%s\nto\n%s", before, now)
	}

	fails(t, worker, 125, "not manually attachable", "run", "--rm", "--network", "minictl-edge", "busybox", "true")
	fails(t, manager, 1, "goes with the last of them", "network", "rm", "minictl-edge")

	route("web", "http://web.internal:82")
	awaitPrinted(l, manager, "service ps --no-trunc web", "nothing listens on the routed port 82, but on 80, 81")
	route("web", "http://web.internal:81")
	proxyReaches(l, manager, web+":81", true)

	worker.RestartDaemon()
	proxyReaches(l, manager, web+":81", true)
	proxyReaches(l, manager, web+":80", false)

	manager.Halt()
	worker.Halt()
	worker.Boot()
	worker.RestartDaemon()
	l.Eventually(patient, func() error {
		replica := strings.TrimSpace(worker.MustMinictl("ps", "-q", "-f", "label=com.docker.swarm.service.name=web"))
		out, errOut, _ := worker.Minictl("exec", replica, "sh", "-c", "ip -o -4 addr | grep mc-edge")
		if out == "" {
			return errf("not on the edge network after a reboot without a leader: %s", errOut)
		}
		web, _, _ = strings.Cut(strings.Fields(out)[3], "/")
		return nil
	})
	proxyReaches(l, worker, web+":81", true)
	manager.Boot()
	manager.RestartDaemon()

	awaitPrinted(l, manager, "service ls -f name=web", "1/1")
	manager.MustMinictl("service", "rm", "api")
	manager.MustMinictl("service", "update", "-d", "--label-rm", "io.minictl.routes", "web")
	serviceSays(l, manager, "0\n", "web", "ip -o -4 addr | grep -c mc-edge")
	awaitPrinted(l, manager, "network ls -q -f name=minictl-edge", "^$")
}

// proxyReaches waits until a request from the network namespace of a host's proxy gets an answer, or gets none.
func proxyReaches(l *lab.Lab, h *lab.Host, target string, want bool) {
	l.Eventually(patient, func() error {
		proxy := strings.TrimSpace(h.MustMinictl("ps", "-q", "-f", "label=io.minictl.edge-proxy"))
		out, errOut, _ := h.Minictl("run", "--rm", "--network", "container:"+proxy, "busybox",
			"sh", "-c", "timeout 1 wget -qO /dev/null http://"+target+" && echo true || echo false")
		if out == "" || strings.HasPrefix(out, "true") != want {
			return errf("from the proxy of %s to %s: %s%s", h.Name(), target, out, errOut)
		}
		return nil
	})
}
