package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
)

// Wanted is a port that hosts of a cluster have to reach at each other.
type Wanted struct {
	TCP  bool // else UDP
	Port uint16
	// Untracked says that our own rules keep connection tracking from its packets.
	Untracked bool
}

// Refusal is a chain of somebody else's that drops what other hosts send to a port of this one, or what this one sends to theirs.
type Refusal struct {
	Owner                string // as a Block's
	Family, Table, Chain string
	Wanted               Wanted
	Out                  bool
	Hosts                []netip.Addr // the other ends
}

// Refusals finds what keeps other hosts' packets from this one's ports, and its own from theirs, in rules of nftables. It is what
// the rules say: whether a packet gets through is known only to who has sent one.
func (f *Firewall) Refusals(_ context.Context, others []netip.Addr, wanted []Wanted) ([]Refusal, error) {
	var out []Refusal
	err := f.eachJudge(func(j *judge, fam judged, wires [2]string) error {
		for _, w := range wanted {
			for _, leaving := range []bool{false, true} {
				found, err := j.refuses(w, leaving, others, wires, fam.four, fam.six)
				if err != nil {
					return err
				}
				if len(found.Hosts) > 0 {
					found.Family, found.Table, found.Owner = fam.name, j.table.Name, j.owner(fam.name)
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

// refuses finds the first chain that drops the packets of one port, and whose.
func (j *judge) refuses(w Wanted, out bool, others []netip.Addr, wires [2]string, four, six bool) (Refusal, error) {
	r := Refusal{Wanted: w, Out: out}
	hook := *nftables.ChainHookInput
	if out {
		hook = *nftables.ChainHookOutput
	}

	for _, name := range slices.Sorted(maps.Keys(j.chains)) {
		ch := j.chains[name]
		if ch.Hooknum == nil || *ch.Hooknum != hook || ch.Type != nftables.ChainTypeFilter {
			continue
		}

		for _, a := range others {
			if a.Is4() && !four || a.Is6() && !six {
				continue
			}
			ok, err := j.passes(ch, packetOf(w, out, a, wires))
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

// packetOf is the first that a host sends to a port of this one, or with out this one to its.
func packetOf(w Wanted, out bool, other netip.Addr, wires [2]string) packet {
	wire := wires[0]
	if other.Is6() {
		wire = wires[1]
	}
	p := packet{port: w.Port, tcp: w.TCP, tracked: !w.Untracked, six: other.Is6()}
	if out {
		p.out, p.to = wire, other
	} else {
		p.in, p.from = wire, other
	}
	return p
}
