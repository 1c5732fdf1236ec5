package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// who is a server on port 8080 that answers with its client's address at /cgi-bin/who.
const who = `mkdir -p /www/cgi-bin && printf '#!/bin/sh\necho\necho $REMOTE_ADDR\n' > /www/cgi-bin/who && chmod +x /www/cgi-bin/who && exec httpd -f -p 8080 -h /www`

// A service's port answers on every host, with the client's own address, wherever the replica is.
func TestPortOnEveryHost(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	var hosts []*lab.Host
	var six []string
	for i := range 3 {
		h := l.Host(fmt.Sprintf("host%d", i+1))
		six = append(six, sixth(h, 11+i))
		h.Daemon()
		loadImages(t, h)
		hosts = append(hosts, h)
	}

	laptop := l.Client("laptop")
	client6 := sixth(laptop, 99)
	h1, h2, h3 := hosts[0], hosts[1], hosts[2]
	line := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(line...)
	h3.MustMinictl(line...)
	h1.MustMinictl("network", "create", "-d", "overlay", "--ipv6", "shop")

	service := func(name, port string, command ...string) {
		t.Helper()
		args := []string{"service", "create", "-q", "--name", name, "--constraint", "node.hostname==host2", "--network", "shop", "-p", port,
			"--mount", "type=bind,source=" + self(t) + ",target=/program,readonly", "busybox"}
		h1.MustMinictl(append(args, command...)...)
	}
	service("web", "80:8080", "sh", "-c", who)
	service("dns", "5353:53/udp", "/program", udpEcho)
	service("flow", "7000:7000", "/program", traffic, "serve", "7000")

	everywhere := func() {
		t.Helper()
		for i, h := range hosts {
			wantSeenAs(t, l, laptop, h.Addr().String(), laptop.Addr().String())
			wantSeenAs(t, l, laptop, "["+six[i]+"]", client6)
		}
	}
	everywhere()

	for _, h := range hosts {
		answered(t, l, laptop, h.Addr().String()+":5353")
		fetch(t, h, "http://127.0.0.1/cgi-bin/who")
		fetch(t, h, "http://[::1]/cgi-bin/who")
	}

	wantMatch(t, "the network", h3.MustDocker("network", "ls", "--format", "{{.Name}} {{.Driver}} {{.Scope}}"), `(?m)^ingress overlay`)
	fails(t, h1, 125, `network ingress not manually attachable`, "run", "--network", "ingress", "busybox")
	fails(t, h3, 125, `port is already allocated: service web`, "run", "-p", "80:80", "busybox")
	h3.MustMinictl("run", "--rm", "busybox", "wget", "-qO-", "http://"+h1.Addr().String()+"/cgi-bin/who")

	// Daemon restarts drop no connection, whichever host forwards it.
	var outside []*lab.Process
	for _, h := range hosts {
		l.Eventually(soon, func() error {
			c, err := dial(laptop, h.Addr().String()+":7000")
			if err == nil {
				err = echoOnce(c)
			}
			return err
		})
		for _, kind := range []string{"connect", "stream"} {
			outside = append(outside, laptop.Start(self(t), traffic, kind, h.Addr().String()+":7000"))
		}
	}

	for _, h := range hosts[:2] {
		h.KillDaemon()
		everywhere()
		h.RestartDaemon()
		everywhere()
	}

	for _, p := range outside {
		_ = p.Signal(15)
	}

	for _, p := range outside {
		if code, err := p.Wait(patient); code != 0 || err != nil {
			t.Errorf("from outside: code %d, %v: %s", code, err, p.Output())
		}
	}

	h3.MustMinictl("service", "rm", "web")
	for _, h := range hosts {
		l.Eventually(soon, func() error {
			c, err := dial(laptop, h.Addr().String()+":80")
			if err == nil {
				c.Close()
				return errf("%s still has the port of a service that is gone", h.Name())
			}
			return nil
		})
	}

	// Without ports the network can go, and the next port brings another.
	fails(t, h2, 1, `service \w+ depends on it`, "network", "rm", "ingress")
	h2.MustMinictl(append([]string{"service", "rm"}, lines(h2.MustMinictl("service", "ls", "-q"))...)...)
	h2.MustMinictl("network", "rm", "ingress")
	for _, h := range hosts {
		l.Eventually(patient, func() error {
			if left := h.MustRun("ip", "link") + h.MustMinictl("network", "ls"); strings.Contains(left, "ingress") {
				return errf("%s still has the network:\n%s", h.Name(), left)
			}
			return nil
		})
	}
	h1.MustMinictl("service", "create", "-d", "--no-resolve-image", "--name", "next", "-p", "81:80", "--hostname", "next",
		"--constraint", "node.hostname==host3", "busybox", "httpd", "-f", "-h", "/etc")
	awaitServed(l, h1, "81/hostname", "next\n")

	h1.StopDaemon()
	h1.MustMinictl("daemon", "--cleanup")
	if left := h1.MustRun("sh", "-c", "ip rule; ip -6 rule; ip link; nft list ruleset"); strings.Contains(left, "4789:") || strings.Contains(left, "mc-ingress") {
		t.Errorf("left behind by a daemon that is gone:\n%s", left)
	}
}
