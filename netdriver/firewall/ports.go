package firewall

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/google/nftables"
)

// portSets holds the elements of the four DNAT maps: single ports and ranges, on one host address or on all.
type portSets struct{ byAddr, rangesByAddr, byPort, rangesByPort []nftables.SetElement }

// portElements distributes ports over the maps. A range of consecutive ports (see run) takes only one element.
func portElements(ports []Port) portSets {
	var s portSets
	for _, r := range runs(ports) {
		k, err := r.Port.key()
		// SetPorts has already rejected malformed ports.
		if err != nil {
			continue
		}

		key := func(port uint16) []byte {
			b := padded([]byte{k.proto})
			if k.ip.IsValid() {
				b = append(b, k.ip.AsSlice()...)
			}
			return append(b, padded(bePort(port))...)
		}
		e := nftables.SetElement{Key: key(k.port), Val: r.Target.Addr().AsSlice()}
		single, ranges := &s.byPort, &s.rangesByPort
		if k.ip.IsValid() {
			single, ranges = &s.byAddr, &s.rangesByAddr
		}

		if r.length > 1 {
			e.KeyEnd = key(k.port + r.length - 1)
			*ranges = append(*ranges, e)
		} else {
			e.Val = append(e.Val, padded(bePort(r.Target.Port()))...)
			*single = append(*single, e)
		}
	}
	return s
}

// run is a range of consecutive host ports that map to the same port numbers of one container.
type run struct {
	Port
	length uint16
}

// runs merges ports into runs. A port that maps to a different number is a run of one.
func runs(ports []Port) []run {
	ports = slices.Clone(ports)
	slices.SortStableFunc(ports, func(a, b Port) int {
		return cmp.Or(
			cmp.Compare(a.Proto, b.Proto),
			a.HostIP.Compare(b.HostIP),
			a.Target.Addr().Compare(b.Target.Addr()),
			cmp.Compare(a.HostPort, b.HostPort),
		)
	})

	var out []run
	for _, p := range ports {
		if n := len(out); n > 0 {
			last := &out[n-1]
			keepNumbers := p.HostPort == p.Target.Port() && last.HostPort == last.Target.Port()
			sameAddresses := p.HostIP == last.HostIP && p.Target.Addr() == last.Target.Addr()
			isNext := p.Proto == last.Proto && p.HostPort == last.HostPort+last.length
			if keepNumbers && sameAddresses && isNext {
				last.length++
				continue
			}
		}
		out = append(out, run{p, 1})
	}
	return out
}

// loopbackElements returns the ports that are published on a loopback address.
func loopbackElements(ports []Port) []nftables.SetElement {
	var private []Port
	for _, p := range ports {
		if p.HostIP.IsLoopback() {
			// targetElements encodes Target, but this set needs the host's address and port.
			p.Target = netip.AddrPortFrom(p.HostIP.Unmap(), p.HostPort)
			private = append(private, p)
		}
	}
	return targetElements(private)
}

// targetElements returns the ports' targets, merged into ranges.
func targetElements(ports []Port) []nftables.SetElement {
	ports = slices.Clone(ports)
	for i := range ports { // ignore the host side, so that runs merges by target
		ports[i].HostIP, ports[i].HostPort = ports[i].Target.Addr(), ports[i].Target.Port()
	}

	slices.SortFunc(ports, func(a, b Port) int {
		return cmp.Or(cmp.Compare(a.Proto, b.Proto), a.Target.Compare(b.Target))
	})
	ports = slices.CompactFunc(ports, func(a, b Port) bool { return a.Proto == b.Proto && a.Target == b.Target })

	var els []nftables.SetElement
	for _, r := range runs(ports) {
		key := func(port uint16) []byte {
			return slices.Concat(padded([]byte{protocols[r.Proto]}), r.Target.Addr().AsSlice(), padded(bePort(port)))
		}
		els = append(els, nftables.SetElement{Key: key(r.HostPort), KeyEnd: key(r.HostPort + r.length - 1)})
	}
	return els
}
