package firewall

import (
	"errors"
	"maps"
	"slices"
)

// A packet must be accepted by every table, so a host's own firewall can be opened only from inside its chains. Each chain
// that denies by default gets a jump to one of these chains. No file of that firewall is edited: after a boot or a reload, Repair
// adds the rules again. The chains never drop, so they cannot lock anybody out.
const (
	openInputChain   = "MINICTL-INPUT"
	openForwardChain = "MINICTL-FORWARD"
)

// HostPort is a TCP or UDP port of the host itself.
type HostPort struct {
	Proto  string
	Number uint16
}

// OpenHostFirewall makes the host's plain nftables and iptables rules accept these ports, and the traffic of our
// bridges. It takes effect with Sync, or at once after that. Without ports, the rules are removed, also an earlier process's.
func (f *Firewall) OpenHostFirewall(ports []HostPort) {
	f.mu.Lock()
	defer f.mu.Unlock()

	hasChanged := !slices.Equal(f.openPorts, ports)
	f.openPorts = slices.Clone(ports)
	if hasChanged && f.written && !f.held {
		f.syncOpening(f.spec.bridges)
	}
}

// opening is the traffic that the host's firewall is to accept. The zero value asks for no rules.
type opening struct {
	ports          []HostPort
	bridges        []string
	foreignBridges []string  // left to the host's firewall, as its policy may protect Docker's containers
	uplinks        [2]string // the interfaces of the IPv4 and IPv6 default routes

	appliesDockerUser bool // see Firewall.BypassDockerUser
}

func (o opening) wanted() bool { return len(o.ports) > 0 }

// syncForeignChains updates all our rules in other programs' tables.
func (f *Firewall) syncForeignChains(bridges map[string]Bridge) {
	f.syncDockerChain(bridges)

	// Before this process's first write, an earlier daemon's rules may exist and have to be removed.
	mayHaveLeftovers := !f.written
	if len(f.openPorts) > 0 || mayHaveLeftovers {
		f.syncOpening(bridges)
	}
}

func (f *Firewall) syncOpening(bridges map[string]Bridge) {
	o, err := f.opening(bridges)
	if err == nil {
		err = errors.Join(f.kernel.openNftables(o), openLegacy(o))
	}
	if err != nil { // the next Repair tries again
		f.log.Warn("cannot update minictl's rules in the host's firewall", "err", err)
	}
}

func (f *Firewall) opening(bridges map[string]Bridge) (o opening, err error) {
	if len(f.openPorts) == 0 {
		return o, nil
	}

	o = opening{ports: f.openPorts, bridges: slices.Sorted(maps.Keys(bridges)), appliesDockerUser: !f.bypassesDockerUser}
	if o.uplinks, err = uplinks(); err != nil {
		return o, err
	}
	o.foreignBridges, err = foreignBridges(o.bridges)
	return o, err
}
