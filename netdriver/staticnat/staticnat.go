// Package staticnat joins a container's interface to a second network, on which the container has other addresses.
//
// Two veth pairs end in one namespace: one leads to the container, and the other to the host's bridge. A BPF classifier
// on each end translates addresses one to one (basic NAT, RFC 3022), and hands the packet to the other pair's far end.
//
//	container's eth0 ─ Inner.Link ⇄ Outer.Link ─ port of the host's bridge
//
// The gateway's address is translated too, so the container finds the host at its own network's gateway. The classifiers
// keep no state and need no daemon. They leave ARP and neighbour discovery to the namespace's kernel.
package staticnat

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"

	"github.com/cilium/ebpf/features"

	"github.com/minictl/minictl/netdriver/bpf"
	"github.com/minictl/minictl/netdriver/nl"
)

// Side describes the container and its gateway on one of the two networks.
type Side struct {
	Link       int // the index of the veth that leads to this side
	MAC        net.HardwareAddr
	GatewayMAC net.HardwareAddr
	IPv4, IPv6 Addresses // a family is translated only if both sides have it
}

// Addresses are the addresses of one IP family on a Side.
type Addresses struct {
	Container, Gateway netip.Addr
}

func (a Addresses) isValid() bool { return a.Container.IsValid() && a.Gateway.IsValid() }

// Spec is the desired translation.
type Spec struct {
	Inner Side // as the container sees it
	Outer Side // as the host sees it
}

// name identifies the spec, as the name of its filters.
func (s Spec) name() string {
	return fmt.Sprintf("minictl nat %08x", crc32.ChecksumIEEE(fmt.Append(nil, s)))
}

// Set installs or repairs the translation in c's namespace, and reports whether it has changed anything.
func Set(c *nl.Conn, s Spec) (changed bool, err error) {
	for _, d := range []direction{s.inbound(), s.outbound()} {
		installed, err := c.Filter(d.from.Link, nl.NATFilter)
		if err != nil {
			return changed, err
		}
		if installed == s.name() {
			continue
		}

		if err := install(c, d, s.name()); err != nil {
			return changed, fmt.Errorf("translate a container's addresses: %w", err)
		}
		changed = true
	}
	return changed, nil
}

func install(c *nl.Conn, d direction, name string) error {
	if !d.has(ipv4) && !d.has(ipv6) {
		return errors.New("the two networks have no IP family in common")
	}

	program, err := bpf.Classifier("minictl_nat", assemble(d))
	if err != nil {
		return err
	}
	defer program.Close() // the filter keeps a reference

	return c.SetFilter(d.from.Link, nl.NATFilter, program.FD(), name)
}

// Clear removes the translation from a link, if it has one.
func Clear(c *nl.Conn, link int) error { return c.RemoveFilter(link, nl.NATFilter) }

// DropsOversized reports whether the kernel drops a translated packet that exceeds the MTU of the container's interface.
// Since Linux 5.12, the container receives it.
func DropsOversized() bool {
	const linux512 = 5<<16 | 12<<8
	version, err := features.LinuxVersionCode()
	return err != nil || version < linux512
}
