package firewall

import (
	"cmp"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/moby/sys/userns"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
	"github.com/minictl/minictl/netdriver/private"
)

// This file has the rules that decide whether a visitor, who is anybody but the host and its containers, gets to a published port.
//
// A translated packet is forwarded, and so never meets the INPUT rules that ufw, firewalld and administrators write. A proxy would
// meet them, but hides the visitor's address. So the first packet of a connection arrives twice:
//
//  1. At first it is not translated, and takes the way to a program on the host.
//  2. If the host's rules accept it, our last chain at the input hook tags it as admitted.
//  3. It is then made to arrive again by its interface; see reentry.go.
//  4. Now it is translated, and passes FORWARD and DOCKER-USER. Connection tracking translates all later packets at once.

// The tags are values of a packet's priority. VPNs and firewalls overwrite marks, but leave that alone until a packet is forwarded.
// A packet from a wire or from a container's veth cannot bring one along.
const (
	tagAdmitted  = 0x6d690000
	tagReentered = 0x6d690010 // the lowest four bits would choose a band of the default qdisc
)

// ObeyHostFirewall sets whether visitors reach a published port only if the host's INPUT rules accept them. Call it before Sync.
func (f *Firewall) ObeyHostFirewall(obey bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.spec.obeysHost = obey
}

// protoPort is a port number of one protocol.
type protoPort struct {
	proto uint8
	port  uint16
}

func (p protoPort) key() []byte {
	return slices.Concat(padded([]byte{p.proto}), padded(bePort(p.port)))
}

func sortedPorts(ports []protoPort) []protoPort {
	slices.SortFunc(ports, func(a, b protoPort) int { return cmp.Or(cmp.Compare(a.proto, b.proto), cmp.Compare(a.port, b.port)) })
	return slices.Compact(ports)
}

// visitedPorts returns the host's ports that are translated for visitors of a family, sorted.
func (sp spec) visitedPorts(f fam) (ports []protoPort) {
	translated, _ := sp.portsOf(f)
	for _, p := range translated {
		if !p.HostIP.IsLoopback() {
			ports = append(ports, protoPort{protocols[p.Proto], p.HostPort})
		}
	}
	for _, p := range sp.mesh.Ports {
		if !p.Taken && len(p.targetsIn(f)) > 0 {
			ports = append(ports, protoPort{protocols[p.Proto], p.Port})
		}
	}
	return sortedPorts(ports)
}

// privatePorts returns the host's ports that are PrivateOnly, sorted.
func (sp spec) privatePorts() (ports []protoPort) {
	for _, owned := range sp.ports {
		for _, p := range owned {
			if p.PrivateOnly && p.HostPort != 0 {
				ports = append(ports, protoPort{protocols[p.Proto], p.HostPort})
			}
		}
	}
	for _, p := range sp.mesh.Ports {
		if p.PrivateOnly && !p.Taken {
			ports = append(ports, protoPort{protocols[p.Proto], p.Port})
		}
	}
	return sortedPorts(ports)
}

// planVisitors adds the chain from_visitor, which is for new connections to an address of the host. It returns the rules for the
// last chain at the input hook.
func (l *layout) planVisitors(t *nftables.Table, sp spec, ifs interfaces) (afterFirewall [][]expr.Any) {
	portType := nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService)

	// This comes before the translation, so it also covers the ports that the daemon relays.
	var rules [][]expr.Any
	privatePorts := l.set(&nftables.Set{Table: t, Name: "private_ports", Concatenation: true, KeyType: portType}, singlePorts(sp.privatePorts()))
	for _, f := range families {
		sources := l.set(&nftables.Set{Table: t, Name: "private" + f.Suffix, KeyType: f.AddrType, Interval: true},
			rangeElements(disjoint(f, private.Ranges())))
		rules = append(rules, rule(f.Match(), keyAny(), []expr.Any{in(privatePorts), f.Load(f.Src, reg1), notIn(sources)}, dropFor(dropPrivatePort)))
	}
	if !sp.obeysHost {
		l.regular(t, "from_visitor", append(rules, jump("to_ports"))...)
		return nil
	}

	rules = append(rules, rule(lacksTag(tagReentered), verdict(expr.VerdictReturn)))
	// Kernels refuse to rewrite headers in a user namespace. No container runs there, but the daemon must start so that doctor can say why.
	if !userns.RunningInUserNS() {
		rules = append(rules, allowFragments())
	}
	l.regular(t, "from_visitor", append(rules, jump("to_ports"))...)

	var admitting [][]expr.Any
	for _, f := range families {
		singles, ranges := splitLongRanges(sp.visitedPorts(f))
		for _, s := range []*nftables.Set{
			l.set(&nftables.Set{Table: t, Name: "visited" + f.Suffix, Concatenation: true, KeyType: portType}, singles),
			l.set(&nftables.Set{Table: t, Name: "visited_ranges" + f.Suffix, Concatenation: true, Interval: true, KeyType: portType}, ranges),
		} {
			admitting = append(admitting, rule(f.Match(), keyAny(), []expr.Any{in(s)}, local(), setTag(tagAdmitted), accept()))
		}
	}
	l.regular(t, "admit", admitting...)

	// A packet that has reentered gets here if its port is published on another address only. It is for a program of the host.
	isVisitor := rule(notLoopbackInterface(), []expr.Any{notIn(ifs.bridges)})
	return [][]expr.Any{rule(unconfirmed(), noDNAT(), isVisitor, lacksTag(tagReentered), jump("admit"))}
}

func lacksTag(tag uint32) []expr.Any {
	return []expr.Any{meta(expr.MetaKeyPRIORITY, reg1), differs(nft.Native(tag)...)}
}

func setTag(tag uint32) []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: reg1, Data: nft.Native(tag)},
		&expr.Meta{Key: expr.MetaKeyPRIORITY, SourceRegister: true, Register: reg1},
	}
}

// allowFragments clears "don't fragment" in a UDP packet of IPv4. The kernel sets that bit in a packet that reenters, which would
// lose a first datagram that is too large for the container's network.
func allowFragments() []expr.Any {
	const flagsAt, checksumAt = 6, 10 // RFC 791
	return append(families[0].Match(),
		meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_UDP),
		&expr.Immediate{Register: reg1, Data: []byte{0, 0}},
		&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: flagsAt, Len: 2,
			CsumType: expr.CsumTypeInet, CsumOffset: checksumAt})
}

func singlePorts(ports []protoPort) (els []nftables.SetElement) {
	for _, p := range ports {
		els = append(els, nftables.SetElement{Key: p.key()})
	}
	return els
}

// splitLongRanges returns sorted ports as elements. Only a longRange becomes a range, since a new neighbour changes a range, and
// packets may miss it meanwhile; see mustNotBeFlushed.
func splitLongRanges(ports []protoPort) (singles, ranges []nftables.SetElement) {
	for len(ports) > 0 {
		n := 1
		for n < len(ports) && ports[n] == (protoPort{ports[0].proto, ports[n-1].port + 1}) {
			n++
		}

		if n < longRange {
			singles = append(singles, singlePorts(ports[:n])...)
		} else {
			ranges = append(ranges, nftables.SetElement{Key: ports[0].key(), KeyEnd: ports[n-1].key()})
		}
		ports = ports[n:]
	}
	return singles, ranges
}
