package e2e

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// ownAddressServer answers /cgi-bin/who with its client's address. It listens only on the address of its host name.
const ownAddressServer = `
x-server: &server
  image: busybox
  init: true
  stop_grace_period: 1s
  deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host1]}}
  command:
    - sh
    - -c
    - |
      mkdir -p /www/cgi-bin && cd /www
      printf '#!/bin/sh\necho; echo $$REMOTE_ADDR' >cgi-bin/who && chmod +x cgi-bin/who
      head -c 3000000 /dev/zero >large
      exec httpd -f -p $$(hostname -i | cut -d ' ' -f 1):80
`

// showLayout is a script that prints a container's interfaces, and then the one that has the default route.
const showLayout = `echo $(ls /sys/class/net | grep -x 'eth.*') / $(ip route | awk '/^default/ {print $5}')`

func TestOneInterface(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	laptop := l.Client("laptop")

	p := newAppFolder(t, "p")
	p.write("compose.yaml", ownAddressServer+`
x-spread: true
services:
  web: {<<: *server, ports: ["8080:80"], extra_hosts: ["host.docker.internal:host-gateway"]}
  both: {<<: *server, networks: {a: {}, b: {gw_priority: 1}, closed: {}}}
  first: {<<: *server, networks: [b, a]}
  inside: {<<: *server, networks: [closed]}
networks:
  a: {ipam: {config: [subnet: 10.7.1.0/24]}}
  b: {ipam: {config: [subnet: 10.7.2.0/24]}}
  closed: {internal: true}
`)
	in := func(service, script string) string { return inReplica(p, h1, service, script) }
	wantMatch(t, "the deploy", p.run(h1, 0, "minictl deploy"), `:8080 +and on every other host\n`)

	const gateway = `ip route | awk '/^default/ {print $3}'`
	wantMatch(t, "one network", in("web", showLayout), `^eth0 / eth0$`)
	wantMatch(t, "gw_priority", in("both", showLayout+"; "+gateway), `^eth0 eth1 eth2 / eth\d\n10\.7\.2\.1$`)
	wantMatch(t, "the first by name", in("first", showLayout+"; "+gateway), `^eth0 eth1 / eth\d\n10\.7\.1\.1$`)
	wantMatch(t, "an internal network", in("inside", showLayout), `^eth0 /$`)

	wantPorts := func() {
		t.Helper()
		for _, h := range []*lab.Host{h1, h2} {
			url := "http://" + h.Addr().String() + ":8080/"
			wantMatch(t, "the client at "+url, fetch(t, laptop, url+"cgi-bin/who"), "^"+regexp.QuoteMeta(laptop.Addr().String())+"\n$")
			if got := len(fetch(t, laptop, url+"large")); got != 3000000 {
				t.Errorf("%s: %d bytes of the large file", url, got)
			}
			fetch(t, h, "http://127.0.0.1:8080/cgi-bin/who")
			in("web", "timeout 60 wget -qO /dev/null "+url+"large")
			in("both", "timeout 60 wget -qO /dev/null "+url+"large")
		}
	}
	wantPorts()

	onHost := h1.Start(self(t), attack, "accept", ":5999")
	l.Eventually(soon, func() error {
		in("web", "nc host.docker.internal 5999 </dev/null; true")
		if !strings.Contains(onHost.Output(), "from ") {
			return errf("host-gateway does not lead to the host: %s", onHost.Output())
		}
		return nil
	})
	bridge := h1.MustMinictl("network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "mini_gwbridge")
	wantMatch(t, "the bridge's address", in("web", "timeout 60 wget -qO - http://"+strings.TrimSpace(bridge)+":8080/cgi-bin/who"), `^[\d.]+$`)
	wantMatch(t, "outside", in("both", "ping -c1 -W20 -s3000 "+laptop.Addr().String()), ` 0% packet loss`)

	web := strings.TrimSpace(h1.MustMinictl("ps", "-q", "-f", "name=web"))
	wantMatch(t, "inspect", h1.MustDocker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.Gateway}}{{end}}", web),
		"^"+regexp.QuoteMeta(in("web", gateway))+"\n$")
	wantMatch(t, "stats", h1.MustDocker("stats", "--no-stream", "--format", "{{.NetIO}}", web), `^[\d.]+MB / [\d.]+MB\n$`)
	wantMatch(t, "doctor", h2.MustMinictl("doctor", "p_web:8080"), `Nothing is wrong`)

	h1.KillDaemon()
	wantMatch(t, "without a daemon", fetch(t, laptop, "http://"+h1.Addr().String()+":8080/cgi-bin/who"), `^[\d.]+\n$`)
	h1.Daemon()
	awaitPrinted(l, h2, "service ls", `p_web +replicated +1/1`)
	wantPorts()
}

// TestOneInterfaceConnect moves a running container's default route and port between networks.
func TestOneInterfaceConnect(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	initCluster(h)
	laptop := l.Client("laptop")
	h.MustMinictl("network", "create", "-d", "overlay", "--one-interface", "--subnet", "10.7.1.0/24", "one")
	h.MustMinictl("network", "create", "-d", "overlay", "--subnet", "10.7.2.0/24", "plain")
	h.MustMinictl("network", "create", "--subnet", "172.30.0.0/16", "br")
	fails(t, h, 1, `only overlay networks .* add -d overlay`, "network", "create", "--one-interface", "other")
	used(l, h, "one", "br")
	before := h.Snapshot()

	h.MustMinictl("run", "-d", "--name", "web", "-p", "8080:80", "--network", "one", "httpd")
	awaitListener(t, l, h, "web", 80)
	for _, step := range []struct{ command, route string }{
		{"inspect one", "10.7.1.1 dev eth0"},
		{"connect plain web", "10.7.1.1 dev eth0"},
		{"disconnect one web", "10.7.2.1 dev eth1"},
		{"connect --gw-priority 1 one web", "10.7.1.1 dev eth0"},
		{"connect --gw-priority 2 br web", "172.30.0.1 dev eth2"},
		{"disconnect br web", "10.7.1.1 dev eth0"},
	} {
		t.Log(step.command)
		h.MustMinictl(strings.Fields("network " + step.command)...)
		wantDefault(t, h, "web", step.route)
		wantMatch(t, "the port", fetch(t, laptop, "http://"+h.Addr().String()+":8080/"), "It works!")
		h.MustMinictl("exec", "web", "ping", "-c1", "-W20", laptop.Addr().String())
	}

	// Programs that find each other by multicast send along the default route.
	h.MustMinictl("run", "-d", "--init", "--name", "peer", "--network", "one", "--sysctl", "net.ipv4.icmp_echo_ignore_broadcasts=0",
		"busybox", "sleep", "inf")
	peer := strings.TrimSpace(h.MustMinictl("exec", "peer", "hostname", "-i"))
	wantMatch(t, "multicast", h.MustMinictl("exec", "web", "ping", "-c1", "-W20", "224.0.0.1"), "from "+peer)

	h.MustMinictl("rm", "-f", "web", "peer")
	settle(l, h)
	if diff := lab.Diff(before, h.Snapshot()); diff != "" {
		t.Errorf("left behind:\n%s", diff)
	}
}

// TestChangeToOneInterface types the manual's step for a project whose network has the earlier layout.
func TestChangeToOneInterface(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	initCluster(h)
	laptop := l.Client("laptop")

	p := newAppFolder(t, "shop")
	const services = `
services:
  web: {image: httpd, stop_grace_period: 1s, ports: ["8080:80"], volumes: ["data:/data"], deploy: {update_config: {monitor: 100ms}}}
volumes: {data: {}}
`
	p.write("compose.yaml", services+`networks: {default: {labels: {io.minictl.one-interface: "false"}}}`)
	p.run(h, 0, "minictl deploy")
	wantMatch(t, "at first", inReplica(p, h, "web", "echo kept >/data/row; "+showLayout), `^eth0 eth1 / eth1$`)

	p.write("compose.yaml", services)
	p.run(h, 0, "minictl deploy --force-recreate")
	wantMatch(t, "a network that exists", inReplica(p, h, "web", showLayout), `^eth0 eth1 / eth1$`)

	p.run(h, 0, "minictl network update --one-interface shop_default && minictl compose restart")
	wantMatch(t, "afterwards", inReplica(p, h, "web", "cat /data/row; "+showLayout), `^kept\neth0 / eth0$`)
	l.Eventually(soon, func() error {
		if _, errOut, code := laptop.Run(deadline(), "curl", "-fsS", "http://"+h.Addr().String()+":8080/"); code != 0 {
			return errf("the port: %s", errOut)
		}
		return nil
	})
}

// TestHostOnDeployedNetwork has what BigBlueButton and Pelican need of their host.
func TestHostOnDeployedNetwork(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	h1.MustMinictl("cluster", "update", "--encrypt")
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "--subnet", "10.7.9.0/24", "plain")
	h1.MustMinictl("run", "-d", "--name", "stranger", "--network", "plain", "--ip", "10.7.9.2", "httpd")
	h2.MustRun("ip", "route", "add", "10.7.0.0/16", "via", h1.Addr().String())

	p := newAppFolder(t, "p")
	p.write("compose.yaml", ownAddressServer+`
services:
  front:
    <<: *server
    network_mode: host
    healthcheck: {test: "wget -qO /dev/null http://10.7.7.1:81/hostname", interval: 100ms, retries: 600}
    command: httpd -f -p 10.7.7.1:81 -h /etc
  app:
    <<: *server
    depends_on: {front: {condition: service_healthy}}
    networks: {default: {ipv4_address: 10.7.7.2}}
    ports: ["10.7.7.1:80:80"]
  db: {<<: *server, networks: {closed: {ipv4_address: 10.7.8.2}}}
networks:
  default: {ipam: {config: [subnet: 10.7.7.0/24]}}
  closed: {internal: true, ipam: {config: [subnet: 10.7.8.0/24]}}
`)
	p.run(h1, 0, "minictl deploy")
	in := func(service, script string) string { return inReplica(p, h1, service, script) }

	wantReached := func() {
		t.Helper()
		wantMatch(t, "the host", fetch(t, h1, "http://10.7.7.2/cgi-bin/who"), `^10\.7\.7\.1\n$`)
		wantMatch(t, "an internal network", fetch(t, h1, "http://10.7.8.2/cgi-bin/who"), `^10\.7\.8\.1\n$`)
		for _, address := range []string{"10.7.7.2", "10.7.8.2", "10.7.7.1"} {
			wantMatch(t, "the host's network", in("front", "timeout 60 wget -qO - http://"+address+"/large | wc -c"), `^3000000$`)
		}
		in("app", "timeout 60 wget -qO /dev/null http://10.7.7.1/large http://10.7.7.1:81/hostname")
	}
	wantReached()

	const tryAll = `for a in 10.7.7.1:80 10.7.7.1:81 10.7.7.2:80 10.7.8.2:80; do (timeout 2 wget -SO /dev/null http://$a/ 2>&1 | grep HTTP/) & done; wait`
	wantMatch(t, "another network", h1.MustMinictl("exec", "stranger", "sh", "-c", tryAll), `^$`)
	wantMatch(t, "another machine", h2.MustMinictl("run", "--rm", "--network", "host", "busybox", "sh", "-c", tryAll), `^$`)
	h2.MustRun("ip", "route", "delete", "10.7.0.0/16")
	if out := h1.MustRun("ip", "route", "show", "table", "all"); strings.Contains(out, "10.7.9.") {
		t.Errorf("the host is on a plain overlay:\n%s", out)
	}
	doctor := func() string {
		out, _, _ := h1.Minictl("doctor") // the machine's own disk may be nearly full
		return out
	}
	if out := doctor(); strings.Contains(out, "10.7.") || strings.Contains(out, "mh-") {
		t.Errorf("doctor objects to the host's own routes:\n%s", out)
	}

	// A daemon finds running containers without the host's devices, as after an upgrade.
	h1.KillDaemon()
	wantMatch(t, "without a daemon", fetch(t, h1, "http://10.7.8.2/cgi-bin/who"), `^10\.7\.8\.1\n$`)
	h1.MustRun("ip", "link", "delete", "mini_host")
	h1.Daemon()
	wantReached()

	awaitGateways := func(want string) {
		t.Helper()
		l.Eventually(soon, func() error {
			got := regexp.MustCompile(`10\.7\.\d+\.1\b`).FindAllString(h1.MustRun("ip", "-br", "address"), -1)
			if slices.Sort(got); strings.Join(got, " ") != want {
				return errf("the host has the gateways %q, want %q", got, want)
			}
			return nil
		})
	}
	h1.MustRun("ip", "route", "add", "10.7.8.0/22", "via", h2.Addr().String())
	awaitGateways("10.7.7.1")
	wantMatch(t, "doctor", doctor(), `(?s)p_closed.*10\.7\.8\.0/22`)
	h1.MustRun("ip", "route", "delete", "10.7.8.0/22")
	awaitGateways("10.7.7.1 10.7.8.1")

	p.run(h1, 0, "minictl compose down")
	awaitGateways("")
}
