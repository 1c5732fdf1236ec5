package firewall

import (
	"cmp"
	"slices"
)

// meshSpan is one port of the routing mesh, or the range from Port to last. All ports of a range have the same target
// addresses and are forwarded to the same port number at the target. The kernel fills an interval map in quadratic
// time, so a range must not take an element for each port.
type meshSpan struct {
	MeshPort
	last uint16
}

// meshSpans joins ports into ranges where it can.
func meshSpans(ports []MeshPort) (singles, ranges []meshSpan) {
	ports = slices.SortedFunc(slices.Values(ports), func(a, b MeshPort) int {
		return cmp.Or(cmp.Compare(a.Proto, b.Proto), cmp.Compare(a.Port, b.Port))
	})

	for len(ports) > 0 {
		n := 1
		for n < len(ports) && ports[n].continues(ports[n-1]) {
			n++
		}

		if span := (meshSpan{ports[0], ports[n-1].Port}); n == 1 {
			singles = append(singles, span)
		} else {
			ranges = append(ranges, span)
		}
		ports = ports[n:]
	}
	return singles, ranges
}

// continues reports whether s extends a range that ends with prev.
func (s MeshPort) continues(prev MeshPort) bool {
	return s.Proto == prev.Proto && s.Port == prev.Port+1 && slices.EqualFunc(s.Targets, prev.Targets, func(a, b Target) bool {
		return a.To.Addr() == b.To.Addr() && a.Weight == b.Weight && a.To.Port() == s.Port && b.To.Port() == prev.Port
	})
}

// value encodes a target as a map value: the address for a range, or the address and port for a single port.
func (s meshSpan) value(t Target) []byte {
	if s.last != s.Port {
		return t.To.Addr().AsSlice()
	}
	return slices.Concat(t.To.Addr().AsSlice(), padded(bePort(t.To.Port())))
}

// longRange is the size of the smallest range that is left out of the fallback map, which gives a port a target while
// the kernel updates the interval maps. The fallback map takes an element for each port. Shorter ranges are included,
// because they may be the adjacent ports of several services.
const longRange = 100

// outsideLongRanges returns each port that is in no long range, as a span of its own.
func outsideLongRanges(ports []MeshPort, ranges []meshSpan) []meshSpan {
	var spans []meshSpan
	for _, p := range ports {
		inLongRange := slices.ContainsFunc(ranges, func(r meshSpan) bool {
			contains := r.Proto == p.Proto && r.Port <= p.Port && p.Port <= r.last
			return contains && int(r.last-r.Port)+1 >= longRange
		})
		if !inLongRange {
			spans = append(spans, meshSpan{p, p.Port})
		}
	}
	return spans
}
