package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"
)

// The underlay's subnet, and its first address, which serves DNS.
const (
	Subnet  = "192.168.66.0/24"
	Gateway = "192.168.66.1"

	wire       = "ul0" // the underlay's bridge
	gatewayMAC = "02:00:c0:a8:42:01"
)

// underlay is the switch between the hosts: a bridge in a namespace of its own, and the faults put on it.
type underlay struct {
	*holder
	faults     []string // nft rules of the bridges' forward chain
	partitions map[way]bool
	mutes      []way
}

func startUnderlay(l *Lab) (*underlay, error) {
	h, err := startHolder(roleUnderlay, struct{}{}, filepath.Join(l.dir, "underlay.log"), unix.CLONE_NEWNET)
	if err != nil {
		return nil, err
	}

	u := &underlay{holder: h, partitions: map[way]bool{}}

	// The MAC is fixed, because otherwise it could change when a host boots and leave the other hosts with stale ARP entries.
	script := addSwitch(wire) + fmt.Sprintf("link set lo up\nlink set %[1]s address %s\naddr add %s/24 dev %[1]s\n", wire, gatewayMAC, Gateway)
	err = errors.Join(batch(u.pid(), script), within(u.pid(), netOnly, plainSwitch))
	if err == nil {
		err = u.call("serve " + Gateway + ":53")
	}
	if err != nil {
		return nil, errors.Join(err, u.stop())
	}
	return u, nil
}

// plainSwitch keeps br_netfilter, on by default where it is built in, from sending frames through IP rules.
func plainSwitch() error {
	files, err := filepath.Glob("/proc/sys/net/bridge/bridge-nf-call-*")
	for _, f := range files {
		err = errors.Join(err, os.WriteFile(f, []byte("0"), 0o644))
	}
	return err
}

// plug connects a host's eth0 to a bridge port named after the host.
func (u *underlay) plug(h *Host) error {
	// A machine keeps its MAC over a reboot. With a new one, its neighbours would miss it for half a minute.
	mac := fmt.Sprintf("02:%02x:c0:a8:00:%02x", h.replaced, slices.Index(h.lab.hosts, h))
	if err := batch(u.pid(), h.lay("eth0", mac, h.pid())); err != nil {
		return err
	}

	// Disable the automatic IPv6 address, which would appear between two snapshots.
	up := fmt.Sprintf("link set lo up\nlink set eth0 addrgenmode none\naddr add %s/24 dev eth0\nlink set eth0 up\n", h.addr)
	// Behave like most machines, where br_netfilter is not loaded.
	if err := errors.Join(batch(h.pid(), up+h.lab.routes(h.addr, h.router)), within(h.pid(), netOnly, plainSwitch)); err != nil {
		return err
	}

	// The carrier comes up asynchronously, and a snapshot taken before that would differ from later ones.
	return poll(waitLimit, func() error { return within(h.pid(), netOnly, func() error { return running("eth0") }) })
}

// running reports an error while a link of the thread's network namespace has no carrier (netdevice(7)).
func running(link string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	req, err := unix.NewIfreq(link)
	if err != nil {
		return err
	}

	if err := unix.IoctlIfreq(fd, unix.SIOCGIFFLAGS, req); err != nil {
		return fmt.Errorf("flags of %s: %w", link, err)
	}
	if req.Uint16()&unix.IFF_RUNNING == 0 {
		return fmt.Errorf("link %s has no carrier", link)
	}
	return nil
}

// Name makes the underlay's DNS server answer a name with an address; every other name does not exist (NXDOMAIN).
func (l *Lab) Name(name string, addr netip.Addr) {
	l.tb.Helper()
	if err := l.underlay.call("name " + name + " " + addr.String()); err != nil {
		l.tb.Fatalf("lab: %v", err)
	}
}

// Forward makes the underlay's DNS server ask another in the lab for the names that [Lab.Name] has not set.
func (l *Lab) Forward(server netip.AddrPort) {
	l.tb.Helper()
	if err := l.underlay.call("forward " + server.String()); err != nil {
		l.tb.Fatalf("lab: %v", err)
	}
}
