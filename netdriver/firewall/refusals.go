package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// Wanted is a port that must be open between the hosts of a cluster.
type Wanted struct {
	TCP  bool // else UDP
	Port uint16
	// Untracked means that our rules exempt the port from conntrack.
	Untracked bool
}

// Refusal is another program's chain that drops cluster traffic to or from this host.
type Refusal struct {
	Owner                string // the program that manages the chain, such as ufw
	Family, Table, Chain string
	Wanted               Wanted
	Out                  bool         // the chain drops outgoing packets rather than incoming ones
	Hosts                []netip.Addr // the affected peers
}

// Refusals returns the nftables chains that drop traffic on the wanted ports between this host and others. It only
// evaluates rules and sends no packets.
func (f *Firewall) Refusals(_ context.Context, others []netip.Addr, wanted []Wanted) ([]Refusal, error) {
	var out []Refusal
	err := f.eachForeignTable(func(ev *evaluator, fam tableFamily, uplinkNames [2]string) error {
		for _, w := range wanted {
			for _, leaving := range []bool{false, true} {
				found, err := ev.refuses(w, leaving, others, uplinkNames, fam.four, fam.six)
				if err != nil {
					return err
				}
				if len(found.Hosts) > 0 {
					found.Family, found.Table, found.Owner = fam.name, ev.table.Name, ev.owner(fam.name)
					out = append(out, found)
				}
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// refuses returns the first chain that drops one port's packets, with the affected peers. uplinkNames are the
// interfaces of the IPv4 and IPv6 default routes. four and six say which IP versions the evaluator's table sees.
func (ev *evaluator) refuses(w Wanted, out bool, others []netip.Addr, uplinkNames [2]string, four, six bool) (Refusal, error) {
	r := Refusal{Wanted: w, Out: out}
	hook := *nftables.ChainHookInput
	if out {
		hook = *nftables.ChainHookOutput
	}

	for _, name := range slices.Sorted(maps.Keys(ev.chains)) {
		ch := ev.chains[name]
		if ch.Hooknum == nil || *ch.Hooknum != hook || ch.Type != nftables.ChainTypeFilter {
			continue
		}

		for _, a := range others {
			if (a.Is4() && !four) || (a.Is6() && !six) {
				continue
			}
			ok, err := ev.passes(ch, packetOf(w, out, a, uplinkNames))
			if err != nil {
				return r, err
			}
			if !ok {
				r.Chain, r.Hosts = name, append(r.Hosts, a)
			}
		}

		if len(r.Hosts) > 0 {
			break
		}
	}
	return r, nil
}

// packetOf returns the first packet of a connection from other, or to other if out is set.
func packetOf(w Wanted, out bool, other netip.Addr, uplinkNames [2]string) packet {
	uplink := uplinkNames[0]
	if other.Is6() {
		uplink = uplinkNames[1]
	}
	p := packet{port: w.Port, proto: unix.IPPROTO_UDP, tracked: !w.Untracked, six: other.Is6()}
	if w.TCP {
		p.proto = unix.IPPROTO_TCP
	}
	if out {
		p.out, p.to = uplink, other
	} else {
		p.in, p.from = uplink, other
	}
	return p
}
