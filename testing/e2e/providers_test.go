package e2e

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// awaitPage waits until a URL answers a client with the page of the httpd image, or of serveOutside.
func awaitPage(l *lab.Lab, client *lab.Host, curlArgs ...string) {
	l.Eventually(patient, func() error {
		out, errOut, _ := client.Run(context.Background(), append([]string{"curl", "-gsS", "--noproxy", "*", "-m", "5"}, curlArgs...)...)
		if !strings.Contains(out, "It works") {
			return errf("%v from %s: %s%s", curlArgs, client.Name(), out, errOut)
		}
		return nil
	})
}

// serveOutside starts a web server on port 80 of a machine that is not in the cluster.
func serveOutside(l *lab.Lab, h *lab.Host) {
	h.Start("sh", "-ec", "mkdir /run/www; echo It works >/run/www/index.html; exec busybox httpd -f -h /run/www")
	awaitPage(l, h, "http://127.0.0.1/")
}

// TestSetupOpensPlainFirewalls adds hosts that admit only ssh and forward nothing.
func TestSetupOpensPlainFirewalls(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	oracle, debian, laptop := l.PublicHost("oracle"), l.PublicHost("debian"), l.Client("laptop")
	s := bareServers(t, l, laptop, oracle, debian)
	serveOutside(l, laptop)

	loadRules := map[*lab.Host]string{
		oracle: `iptables-nft-restore <<END
*filter
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 8080 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A FORWARD -j REJECT --reject-with icmp-host-prohibited
COMMIT
END`,
		debian: `nft 'flush ruleset; table inet filter {
			chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iif lo accept; tcp dport { 22, 8080 } accept; }
			chain forward { type filter hook forward priority 0; policy drop; }
		}'`,
	}
	original := map[*lab.Host]string{}
	for h, load := range loadRules {
		h.MustRun("sh", "-ec", load)
		original[h] = h.MustRun("nft", "-s", "list", "ruleset")
	}

	// Nothing is opened without consent. A member's firewall can be opened later.
	s.want(t, 1, `iptables is left as it is`, "node", "add", "--default-addr-pool", "10.200.0.0/16", sshTo(oracle))
	oracle.MustRun("sh", "-c", "! iptables-nft -S | grep MINICTL")
	for _, h := range []*lab.Host{oracle, debian} {
		out := s.want(t, 0, `Opening the firewall: .*opens no other port.*Nothing is wrong`, "node", "add", "--open-firewall", sshTo(h))
		if regexp.MustCompile(`added no rule|until the host reboots`).MatchString(out) {
			t.Error("the daemon's rules were not enough")
		}
		loadImages(t, h)
	}
	if out := s.want(t, 0, `member already`, "node", "add", "--open-firewall", sshTo(oracle)); strings.Contains(out, "firewall") {
		t.Error("an open firewall is opened again")
	}

	oracle.MustMinictl("service", "create", "-q", "--name", "web", "--constraint", "node.hostname==debian", "-p", "8080:80",
		"--route", "http://shop.example.com:80", "httpd")
	wantMatch(t, "the pool", oracle.MustMinictl("network", "inspect", "ingress"), `"10\.200\.0\.0/24"`)
	works := func() {
		for h := range loadRules {
			awaitPage(l, laptop, "http://"+h.Addr().String()+":8080/")
			awaitPage(l, laptop, "-H", "Host: shop.example.com", "http://"+h.Addr().String()+"/")
			h.MustMinictl("run", "--rm", "busybox", "wget", "-qO-", "http://"+laptop.Addr().String())
		}
	}
	works()

	// One host reloads its rules under the daemon. The other loads them first, as at a boot.
	debian.MustRun("sh", "-ec", loadRules[debian])
	oracle.MustMinictl("daemon", "--halt")
	oracle.MustRun("sh", "-ec", "nft flush ruleset; "+loadRules[oracle])
	oracle.Daemon()
	works()

	for h := range loadRules {
		h.MustMinictl("daemon", "--halt")
		h.MustMinictl("daemon", "--cleanup", "--force")
		if got := h.MustRun("nft", "-s", "list", "ruleset"); got != original[h] {
			t.Errorf("after the removal, %s has:\n%s\nwant:\n%s", h.Name(), got, original[h])
		}
	}
}

// TestProviderNetwork has a host of a cloud's 10.0.0.0/16 join. Its database lies behind its default route.
func TestProviderNetwork(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	cloud, database := l.Host("cloud"), l.Client("database")
	database.MustRun("sh", "-ec", "ip address add 10.0.9.1/24 dev eth0; ip address add 10.0.0.50/32 dev lo; ip address add 10.0.1.50/32 dev lo")
	cloud.MustRun("sh", "-ec", "ip address add 10.0.9.11/24 dev eth0; ip route replace default via 10.0.9.1")
	serveOutside(l, database)
	cloud.Daemon()
	loadImages(t, cloud)

	first := start(t, l, "first")
	line := joinLine(t, first.MustMinictl("cluster", "init"))
	first.MustMinictl("service", "create", "-q", "--name", "web", "-p", "8080:80", "httpd")

	_, warnings, _ := cloud.Minictl(line...)
	wantMatch(t, "join", warnings, `probably 10\.0\.0\.0/16.*\n +ingress \(10\.0\.0\.0/24\): .* minictl network rm ingress\n`)
	awaitPage(l, database, "http://10.0.9.11:8080/")

	first.MustMinictl("network", "rm", "ingress")
	first.MustMinictl("network", "create", "-d", "overlay", "app")
	for _, addr := range []string{"10.0.0.50", "10.0.1.50"} {
		awaitPage(l, database, "--interface", addr, "http://10.0.9.11:8080/")
		awaitPage(l, cloud, "http://"+addr)
		cloud.MustMinictl("run", "--rm", "--network", "app", "busybox", "wget", "-qO-", "http://"+addr)
	}

	// A bridge comes near the host's LAN only when nothing else is free.
	first.MustMinictl("network", "create", "--subnet", "172.24.0.0/13", "wide")
	first.MustRun("sh", "-ec", "for n in 18 19 20 21 22 23; do ip route replace blackhole 172.$n.0.0/16 metric 9; done")
	_, warnings, _ = first.Minictl("network", "create", "last")
	wantMatch(t, "the last pool", warnings, `no other subnet was free.* 192\.168\.0\.0/16`)
}

// serveAAAA starts a name server at an address of a host. It gives that address for outside.example.com.
func serveAAAA(t *testing.T, h *lab.Host, addr netip.Addr) {
	t.Helper()
	server := &dns.Server{Handler: dns.HandlerFunc(func(w dns.ResponseWriter, req *dns.Msg) {
		reply := new(dns.Msg).SetReply(req)
		reply.RecursionAvailable = true
		if q := req.Question[0]; q.Qtype == dns.TypeAAAA && q.Name == "outside.example.com." {
			reply.Answer = []dns.RR{&dns.AAAA{Hdr: dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: q.Qclass}, AAAA: addr.AsSlice()}}
		}
		_ = w.WriteMsg(reply)
	})}

	err := h.Do(func() (err error) {
		server.PacketConn, err = net.ListenPacket("udp6", netip.AddrPortFrom(addr, 53).String())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.PacketConn.Close() })
	go func() { _ = server.ActivateAndServe() }()
}

// TestIPv6OnlyHosts runs programs that listen only on IPv4, on hosts that have no IPv4 address.
func TestIPv6OnlyHosts(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h1, h2, laptop := l.Host("host1"), l.Host("host2"), l.Client("laptop")
	s := bareServers(t, l, laptop, h1, h2)

	const outside = "2001:db8:9::1"
	router := sixth(laptop, 99)
	laptop.MustRun("ip", "address", "add", outside, "dev", "lo", "nodad")
	serveOutside(l, laptop)
	serveAAAA(t, laptop, netip.MustParseAddr(outside))

	var addrs []string
	for i, h := range []*lab.Host{h1, h2} {
		addrs = append(addrs, "["+sixth(h, 11+i)+"]")
		h.MustRun("sh", "-ec", "ip -4 address flush eth0; ip -6 route add default via $0; echo nameserver $1 >/etc/resolv.conf", router, outside)
		s.want(t, 0, `Nothing is wrong`, "node", "add", "ssh://root@"+addrs[i])
		loadImages(t, h)
	}

	const server = "echo It works >index.html; exec httpd -f -p 0.0.0.0:80"
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", `services: {web: {image: busybox, init: true, command: [sh, -c, "`+server+`"], ports: ["8080:80"],
		x-routes: ["http://shop.example.com:80"], deploy: {update_config: {monitor: 500ms}}}}`)
	p.run(h1, 0, "minictl deploy")
	for _, addr := range addrs {
		awaitPage(l, laptop, "http://"+addr+":8080/")
		awaitPage(l, laptop, "-H", "Host: shop.example.com", "http://"+addr+"/")
	}

	const wayOut = "wget -qO- http://outside.example.com/"
	p.run(h1, 0, "minictl service exec shop_web "+wayOut)
	p.run(h2, 0, "minictl run --rm --network shop_default busybox wget -qO- http://web/")
	p.run(h2, 0, "minictl run --rm busybox "+wayOut)

	h2.MustMinictl("network", "create", "own")
	h2.MustMinictl("run", "-d", "--init", "--name", "box", "--network", "own", "-p", "8081:80", "busybox", "sh", "-c", server)
	awaitPage(l, laptop, "http://"+addrs[1]+":8081/")
	p.run(h2, 0, "minictl exec box "+wayOut)
	fails(t, h2, 1, `bad address`, "exec", "box", "ping6", "-c1", "box")
	s.want(t, 0, `Nothing is wrong`, "doctor")

	h2.MustMinictl("cluster", "leave", "--force")
	wantMatch(t, "a plain init", h2.MustMinictl("cluster", "init"), `advertises \[fd00:66::12\]`)
}

// TestJumboFramesInFragments has hosts with an MTU of 9001 on a path of 1500, which fragments WireGuard's packets.
func TestJumboFramesInFragments(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h1, h2 := l.Host("host1"), l.Host("host2")
	for h, peer := range map[*lab.Host]*lab.Host{h1: h2, h2: h1} {
		h.MustRun("sh", "-ec", "ip link set eth0 mtu 9001; ip route add $0 dev eth0 mtu lock 1500", peer.Addr().String())
		l.PathMTU(h, 1500)
		h.Daemon()
	}
	h2.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "init", "--encrypt"))...)

	doctorSays := func(pattern string) {
		l.Eventually(patient, func() error {
			if out, _, _ := h1.Minictl("doctor"); !regexp.MustCompile(pattern).MatchString(out) {
				return errf("want %s:\n%s", pattern, out)
			}
			return nil
		})
	}
	doctorSays(`(?s)fragments.*cluster update --data-path-mtu 1500`)
	h1.MustMinictl("cluster", "update", "--data-path-mtu", "1500")
	doctorSays(`Nothing is wrong`)
}
