package lab

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The underlay's subnet, and its first address, which serves DNS.
const (
	Subnet  = "192.168.66.0/24"
	Gateway = "192.168.66.1"

	gatewayMAC = "02:00:c0:a8:42:01"
)

// underlay is the switch between the hosts: a bridge in a namespace of its own, and the faults put on it.
type underlay struct {
	*holder
	faults     []string // nft rules of the bridge's forward chain
	partitions map[[2]string]bool
}

func startUnderlay(l *Lab) (*underlay, error) {
	h, err := startHolder(roleUnderlay, struct{}{}, filepath.Join(l.dir, "underlay.log"), unix.CLONE_NEWNET)
	if err != nil {
		return nil, err
	}

	u := &underlay{holder: h, partitions: map[[2]string]bool{}}
	// Multicast snooping without a querier would drop IPv6 neighbour discovery. The MAC is fixed, because otherwise it
	// could change when a host boots and leave the other hosts with stale ARP entries.
	script := `link set lo up
link add ul0 address ` + gatewayMAC + ` type bridge stp_state 0 forward_delay 0 mcast_snooping 0
addr add ` + Gateway + `/24 dev ul0
link set ul0 up
`
	err = errors.Join(runIn(u.pid(), netOnly, script, "ip", "-batch", "-"), within(u.pid(), netOnly, plainSwitch))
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
	mac := fmt.Sprintf("02:00:c0:a8:00:%02x", slices.Index(h.lab.hosts, h))
	add := fmt.Sprintf("link add name %[1]s type veth peer name eth0 address %s netns %d\nlink set dev %[1]s master ul0 up\n",
		h.name, mac, h.pid())
	if err := runIn(u.pid(), netOnly, add, "ip", "-batch", "-"); err != nil {
		return err
	}

	// Disable the automatic IPv6 address, which would appear between two snapshots.
	up := fmt.Sprintf("link set lo up\nlink set eth0 addrgenmode none\naddr add %s/24 dev eth0\nlink set eth0 up\nroute add default via %s\n", h.addr, Gateway)
	// Behave like most machines, where br_netfilter is not loaded.
	if err := errors.Join(runIn(h.pid(), netOnly, up, "ip", "-batch", "-"), within(h.pid(), netOnly, plainSwitch)); err != nil {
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

// Partition stops every frame between two hosts, both ways, until Heal.
func (l *Lab) Partition(a, b *Host) {
	l.tb.Helper()
	l.underlay.partitions[pair(a, b)] = true
	l.applyFaults()
}

// Isolate partitions a host from all existing hosts. It can still reach Gateway.
func (l *Lab) Isolate(h *Host) {
	l.tb.Helper()
	for _, other := range l.hosts {
		if other != h {
			l.underlay.partitions[pair(h, other)] = true
		}
	}
	l.applyFaults()
}

// Heal ends the partition of two hosts; HealAll ends every fault on the underlay.
func (l *Lab) Heal(a, b *Host) {
	l.tb.Helper()
	delete(l.underlay.partitions, pair(a, b))
	l.applyFaults()
}

// HealAll takes away every partition, drop and loss.
func (l *Lab) HealAll() {
	l.tb.Helper()
	clear(l.underlay.partitions)
	l.underlay.faults = nil
	l.applyFaults()
}

// Drop drops a host's traffic to a destination port, in both directions. Drop(h, "udp", 4789) simulates a firewall that
// blocks VXLAN.
func (l *Lab) Drop(h *Host, proto string, port uint16) {
	l.tb.Helper()
	for _, dir := range []string{"iifname", "oifname"} {
		l.underlay.faults = append(l.underlay.faults, fmt.Sprintf("%s %q %s dport %d drop", dir, h.name, proto, port))
	}
	l.applyFaults()
}

// Loss drops the given part, in percent, of the frames that go to a host.
func (l *Lab) Loss(h *Host, percent int) {
	l.tb.Helper()
	rule := fmt.Sprintf("oifname %q drop", h.name)
	if percent < 100 { // nft refuses a comparison that is always true
		rule = fmt.Sprintf("oifname %q numgen random mod 100 < %d drop", h.name, percent)
	}
	l.underlay.faults = append(l.underlay.faults, rule)
	l.applyFaults()
}

// Mute drops all frames from one host to another, in that direction only, until HealAll.
func (l *Lab) Mute(from, to *Host) {
	l.tb.Helper()
	l.underlay.faults = append(l.underlay.faults, fmt.Sprintf("iifname %q oifname %q drop", from.name, to.name))
	l.applyFaults()
}

// Unplug takes the cable out of a host's port (the host sees no carrier); Plug puts it back.
func (l *Lab) Unplug(h *Host) { l.tb.Helper(); l.port(h, "down") }

// Plug puts the cable back.
func (l *Lab) Plug(h *Host) { l.tb.Helper(); l.port(h, "up") }

func (l *Lab) port(h *Host, state string) {
	l.tb.Helper()
	if err := runIn(l.underlay.pid(), netOnly, "", "ip", "link", "set", "dev", h.name, state); err != nil {
		l.tb.Fatalf("lab: %v", err)
	}
}

func pair(a, b *Host) [2]string {
	if a.name > b.name {
		a, b = b, a
	}
	return [2]string{a.name, b.name}
}

// applyFaults writes the whole table in one transaction.
func (l *Lab) applyFaults() {
	l.tb.Helper()
	if err := runIn(l.underlay.pid(), netOnly, faultTable(l.underlay.partitions, l.underlay.faults), "nft", "-f", "-"); err != nil {
		l.tb.Fatalf("lab: set faults: %v", err)
	}
}

// faultTable returns the nft script for the faults. It declares the table first, so that the delete always succeeds.
func faultTable(partitions map[[2]string]bool, faults []string) string {
	rules := slices.Clone(faults)
	for p := range partitions {
		rules = append(rules,
			fmt.Sprintf("iifname %q oifname %q drop", p[0], p[1]),
			fmt.Sprintf("iifname %q oifname %q drop", p[1], p[0]))
	}

	slices.Sort(rules) // for a deterministic script
	var b strings.Builder
	b.WriteString("table bridge lab\ndelete table bridge lab\n")
	if len(rules) == 0 {
		return b.String()
	}

	b.WriteString("table bridge lab {\n\tchain forward {\n\t\ttype filter hook forward priority 0;\n")
	for _, r := range rules {
		b.WriteString("\t\t" + r + "\n")
	}

	b.WriteString("\t}\n}\n")
	return b.String()
}
