package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Internet is the subnet of public addresses. It shares the underlay with [Subnet], and each reaches the other.
const Internet = "203.0.113.0/24"

// The routers' own addresses on their LANs.
const (
	homeGateway  = "192.168.1.1"
	cloudGateway = "172.31.0.1"
)

// Router translates between a LAN and one public address. It answers nothing itself, and its public address is of no use
// from inside.
type Router struct {
	cable
	lab      *Lab
	holder   *holder
	lan      string // the LAN's switch
	inside   netip.Addr
	public   netip.Addr
	oneToOne bool
	next     int // last octet of the next host's address
}

// PublicHost boots a host whose eth0 has a public address: 203.0.113.11 for the first such machine.
func (l *Lab) PublicHost(name string) *Host {
	l.tb.Helper()
	return l.add(name, l.publicAddr(), nil)
}

// CloudHost boots a host behind 1:1 NAT. Its eth0 has 172.31.0.11, and all that is sent to [Host.PublicAddr] arrives there.
func (l *Lab) CloudHost(name string) *Host {
	l.tb.Helper()
	return l.addRouter(fmt.Sprint("nat.", len(l.routers)), cloudGateway, true).Host(name)
}

// Router starts a home router, which forwards no port and gives each connection a random one. Every such router's LAN is
// 192.168.1.0/24.
func (l *Lab) Router(name string) *Router {
	l.tb.Helper()
	return l.addRouter(name, homeGateway, false)
}

// publicAddr assigns an address. With the first, the machines that exist learn the way to the Internet.
func (l *Lab) publicAddr() netip.Addr {
	l.tb.Helper()
	addr := withOctet(netip.MustParsePrefix(Internet).Addr(), l.nextPublic)
	l.nextPublic++
	if l.nextPublic > firstOctet+1 {
		return addr
	}

	err := batch(l.underlay.pid(), "route add "+Internet+" dev "+wire+"\n")
	for _, h := range l.hosts {
		if pid := h.pid(); pid != 0 {
			err = errors.Join(err, batch(pid, l.routes(h.addr, nil)))
		}
	}
	if err != nil {
		l.tb.Fatalf("lab: route to %s: %v", Internet, err)
	}
	return addr
}

func withOctet(a netip.Addr, last int) netip.Addr {
	b := a.As4()
	b[3] = byte(last)
	return netip.AddrFrom4(b)
}

func (l *Lab) addRouter(name, inside string, oneToOne bool) *Router {
	l.tb.Helper()
	r := &Router{
		cable: cable{name: name, bridge: wire}, lab: l, lan: fmt.Sprint("lan.", len(l.routers)),
		inside: netip.MustParseAddr(inside), public: l.publicAddr(), oneToOne: oneToOne, next: firstOctet,
	}
	if err := r.start(); err != nil {
		l.tb.Fatalf("lab: start router %s: %v", name, err)
	}
	return r
}

// start creates the router's namespace, with eth0 on the underlay and eth1 on a new LAN.
func (r *Router) start() (err error) {
	l, n := r.lab, len(r.lab.routers)
	r.holder, err = startHolder(roleRouter, struct{}{}, filepath.Join(l.dir, r.name+".log"), unix.CLONE_NEWNET)
	if err != nil {
		return err
	}
	l.routers = append(l.routers, r)

	pid, toLAN := r.holder.pid(), cable{name: fmt.Sprint("gateway.", n), bridge: r.lan}
	cables := r.lay("eth0", fmt.Sprintf("02:00:c0:a8:01:%02x", n), pid) + toLAN.lay("eth1", fmt.Sprintf("02:00:c0:a8:02:%02x", n), pid)
	if err := batch(l.underlay.pid(), addSwitch(r.lan)+cables); err != nil {
		return err
	}

	up := fmt.Sprintf("addr add %s/24 dev eth0\naddr add %s/24 dev eth1\nlink set eth0 up\nlink set eth1 up\n", r.public, r.inside)
	if err := errors.Join(runIn(pid, netOnly, r.rules(), "nft", "-f", "-"), batch(pid, up+l.routes(r.public, nil))); err != nil {
		return err
	}

	return poll(waitLimit, func() error {
		return within(pid, netOnly, func() error {
			return errors.Join(os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0o644), running("eth0"), running("eth1"))
		})
	})
}

// rules returns the router's nft script.
func (r *Router) rules() string {
	in, out := "", "masquerade fully-random"
	if r.oneToOne {
		in, out = fmt.Sprintf("iifname eth0 fib daddr type local dnat to %s;", withOctet(r.inside, firstOctet)), "masquerade"
	}

	return fmt.Sprintf(`table ip router {
	chain prerouting { type nat hook prerouting priority dstnat; %s }
	chain postrouting { type nat hook postrouting priority srcnat; oifname eth0 %s; }
	chain input { type filter hook input priority 0; policy drop; }
	chain forward {
		type filter hook forward priority 0; policy drop;
		ct state established,related accept
		ct state new iifname eth1 accept
		ct status dnat accept
	}
}
`, in, out)
}

// Host boots a host on the router's LAN, with the next address: 192.168.1.11 for the first.
func (r *Router) Host(name string) *Host {
	r.lab.tb.Helper()
	h := r.lab.add(name, withOctet(r.inside, r.next), r)
	r.next++
	return h
}

// PublicAddr returns the address from which the LAN's hosts appear to come.
func (r *Router) PublicAddr() netip.Addr { return r.public }

// Renumber gives the router another public address, such as 203.0.113.99. It forgets its mappings.
func (r *Router) Renumber(now netip.Addr) {
	l := r.lab
	l.tb.Helper()
	if !netip.MustParsePrefix(Internet).Contains(now) {
		l.tb.Fatalf("lab: renumber %s: %s is not in %s", r.name, now, Internet)
	}

	if err := batch(r.holder.pid(), readdress(r.public, now)+l.routes(now, nil)); err != nil {
		l.tb.Fatalf("lab: renumber %s: %v", r.name, err)
	}

	r.public = now
	r.Forget()
	l.applyFaults()
}

// Forget drops the router's mappings, as its restart would.
func (r *Router) Forget() {
	r.lab.tb.Helper()
	if err := runIn(r.holder.pid(), netOnly, "", "conntrack", "-F"); err != nil {
		r.lab.tb.Fatalf("lab: %s: %v", r.name, err)
	}
}

// readdress returns the ip commands that replace eth0's address. Its routes go with the old one.
func readdress(old, now netip.Addr) string {
	return fmt.Sprintf("addr del %s/24 dev eth0\naddr add %s/24 dev eth0\n", old, now)
}
