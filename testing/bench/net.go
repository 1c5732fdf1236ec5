package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/testing/bench/probe"
	"github.com/minictl/minictl/testing/lab"
)

const netRounds = 60

// usualKinds returns the kinds of probes that most paths are measured with.
func usualKinds() []string { return []string{"tcp1", "udp", "rr", "conns"} }

// onFastPath compares the overlay with the wire under it, while the fast path is on.
func (b *bench) onFastPath() error {
	if err := b.cluster(); err != nil {
		return err
	}
	wire, err := b.betweenHosts("the wire", b.h1, b.h2, b.h2.Addr().String())
	if err != nil {
		return err
	}
	wire.targets = map[string]float64{"tcp1": 0.85, "udp": 0.85, "rr": 1.1}

	defer b.h1.MustMinictl("cluster", "update", "--fast-path=false")
	lay := func(e *engine) (*path, error) {
		p, err := b.betweenContainers(e, e.second, overlay)
		if err != nil || e != b.ours {
			return p, err
		}
		if out := b.h1.MustMinictl("cluster", "update", "--fast-path"); strings.Contains(out, "usual path") {
			return nil, errors.New(out)
		}
		return p, nil
	}
	return b.compareEngines("overlay with the fast path", usualKinds(), lay, wire)
}

// acrossHosts compares the overlay with the wire under it. The wire's packets pass the hosts' firewall, too, so two machines without one
// show what that costs, and what any VXLAN does.
func (b *bench) acrossHosts() error {
	if err := b.cluster(); err != nil {
		return err
	}

	wire, err := b.betweenHosts("the wire", b.h1, b.h2, b.h2.Addr().String())
	if err != nil {
		return err
	}
	wire.targets = map[string]float64{"tcp1": 0.85, "udp": 0.8, "rr": 1.2, "conns": 0.85}

	plain := []*lab.Host{b.lab.Client("plain1"), b.lab.Client("plain2")}
	addrs := []string{plain[0].Addr().String(), plain[1].Addr().String()}
	bare, err := b.betweenHosts("the wire, no firewall", plain[0], plain[1], addrs[1])
	if err != nil {
		return err
	}

	hand, err := b.handMade("a hand-made VXLAN, no firewall", plain, addrs, "1450")
	if err != nil {
		return err
	}

	lay := func(e *engine) (*path, error) { return b.betweenContainers(e, e.second, overlay) }
	return b.compareEngines("overlay across hosts", usualKinds(), lay, bare, hand, wire)
}

// onOneHost measures a network between two containers of one host.
func (b *bench) onOneHost(what, network string) error {
	return b.compareEngines(what, usualKinds(), func(e *engine) (*path, error) { return b.betweenContainers(e, e, network) })
}

// publishedPort measures a container's port from a machine outside the cluster.
func (b *bench) publishedPort() error {
	visitor, err := b.clientOn(b.ground().Client("to-port"))
	if err != nil {
		return err
	}

	kinds := append(usualKinds(), "tcp1back", "tcp4", "tcp4back")
	return b.compareEngines("published port", kinds, func(e *engine) (*path, error) {
		_, err := b.inContainer(e, "server", probe.Published(), "serve")
		return &path{from: visitor, to: probe.PublishedOn(e.host.Addr().String())}, err
	})
}

// portBehindFirewall measures new connections to a port that the host's firewall allows, while it denies the visitor all others.
func (b *bench) portBehindFirewall() error {
	outside := b.ground().Client("to-firewall")
	visitor, err := b.clientOn(outside)
	if err != nil {
		return err
	}

	rules := fmt.Sprintf(`table inet own { chain in {
		type filter hook input priority 0; ct state established,related accept; th dport 17000-17999 accept; ip saddr %s drop; }; }`, outside.Addr())
	return b.compareEngines("published port behind a firewall", []string{"conns"}, func(e *engine) (*path, error) {
		e.host.MustRun("nft", rules)
		b.afterPart = append(b.afterPart, func() error {
			e.host.MustRun("nft", "delete table inet own")
			return nil
		})

		_, err := b.inContainer(e, "server", probe.Published(), "serve")
		return &path{from: visitor, to: probe.PublishedOn(e.host.Addr().String())}, err
	})
}

// portOnOneInterface measures the port of a container that has one interface. Other engines take the label for a plain one.
func (b *bench) portOnOneInterface() error {
	visitor, err := b.clientOn(b.ground().Client("to-one"))
	if err != nil {
		return err
	}
	if err := b.everywhere("network", "create", "-d", "overlay", "--attachable", "--label", "io.minictl.one-interface=true", "one"); err != nil {
		return err
	}

	return b.compareEngines("published port on one interface", append(usualKinds(), "tcp1back"), func(e *engine) (*path, error) {
		_, err := b.inContainer(e, "server", append(probe.Published(), "--network", "one"), "serve")
		targets := map[string]float64{"tcp1": 0.9, "tcp1back": 0.9, "udp": 0.85}
		return &path{from: visitor, to: probe.PublishedOn(e.host.Addr().String()), targets: targets}, err
	})
}

// servicePort measures a service's port on a host that has to forward, against the same port on the replica's host.
func (b *bench) servicePort() error {
	all, err := b.engines()
	if err != nil {
		return err
	}

	visitor, err := b.clientOn(b.lab.Client("to-service"))
	if err != nil {
		return err
	}
	via := func(e *engine) *path { return &path{from: visitor, to: probe.PublishedOn(e.host.Addr().String())} }

	direct := via(b.ours.second)
	direct.what, direct.targets = "on the replica's host", map[string]float64{"tcp1": 0.7}
	baselines := []*path{direct}

	for _, e := range all {
		if !e.balances() {
			continue
		}

		create := []string{"service", "create", "--quiet", "--name", "far", "--network", overlay, "--update-monitor", "100ms",
			"--constraint", "node.hostname==" + e.second.host.Name(), "--mount", probeMount(b.self)}
		if _, err := e.run(slices.Concat(create, probe.Published(), []string{"busybox", probeBin, "probe", "serve"})...); err != nil {
			return err
		}
		b.afterPart = append(b.afterPart, func() error { return removeService("far", e, e.second) })

		if e != b.ours {
			baselines = append(baselines, via(e))
		}
	}
	return b.compare("a service's port on a host without a replica", usualKinds(), via(b.ours), baselines...)
}

// dns measures the resolver in a container, for a name on the other host.
func (b *bench) dns() error {
	return b.compareEngines("DNS", []string{"dns1", "dns8"}, func(e *engine) (*path, error) {
		p, err := b.betweenContainers(e, e.second, overlay)
		p.to, p.targets = "server", map[string]float64{"dns1": 2, "dns8": 2}
		return p, err
	})
}

// handMade builds a baseline: a bridge and a VXLAN device on each host, with static entries and no packet rules.
func (b *bench) handMade(what string, hosts []*lab.Host, addrs []string, mtu string) (*path, error) {
	const script = `ip netns add hand
		ip netns add handbox
		ip netns exec hand sysctl -qe -w net.bridge.bridge-nf-call-iptables=0
		ip -n hand link add br0 up type bridge
		ip link add hand0 type vxlan id 9999 dstport 4788 local $local nolearning
		ip link set hand0 netns hand
		ip -n hand link set hand0 mtu $mtu master br0 up
		bridge -n hand fdb replace 02:99:00:00:00:0$there dev hand0 dst $remote self permanent
		ip -n hand link add port type veth peer name eth0 netns handbox
		ip -n hand link set port mtu $mtu master br0 up
		ip -n handbox link set eth0 mtu $mtu address 02:99:00:00:00:0$here up
		ip -n handbox addr add 10.99.0.$here/24 dev eth0
		ip -n handbox link set lo up
		ip -n handbox neigh replace 10.99.0.$there lladdr 02:99:00:00:00:0$there dev eth0 nud permanent`

	for i, h := range hosts {
		h.MustRun("sh", "-ec", fmt.Sprintf("here=%d there=%d local=%s remote=%s mtu=%s\n%s", i+1, 2-i, addrs[i], addrs[1-i], mtu, script))
	}
	return b.betweenHosts(what, hosts[0], hosts[1], "10.99.0.2", "ip", "netns", "exec", "handbox")
}

// probeMount returns the --mount that gives a service's replicas this program.
func probeMount(self string) string {
	return "type=bind,source=" + self + ",target=" + probeBin + ",readonly"
}

// removeService removes a service, and waits until its containers are gone from the hosts.
func removeService(name string, hosts ...*engine) error {
	if _, err := hosts[0].run("service", "rm", name); err != nil {
		return err
	}

	return until(func() error {
		for _, e := range hosts {
			if c, err := e.run("ps", "-aq", "--filter", "name="+name+"."); err != nil || c.out != "" {
				return errors.Join(err, fmt.Errorf("%s still has containers: %s", e.host.Name(), strings.Fields(c.out)))
			}
		}
		return nil
	})
}
