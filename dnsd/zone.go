package dnsd

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
)

// Host holds the names and addresses of one endpoint.
type Host struct {
	Names []string // the first is used for PTR records
	Addrs []netip.Addr
	// OneWay suppresses the PTR records.
	OneWay bool
}

// Zone is one network's name table. It is immutable, so queries read it without locking.
type Zone struct {
	network string // lower case
	names   map[string]entry
	ptr     map[netip.Addr]string // fully qualified
}

// entry holds the addresses of one name.
type entry struct {
	v4, v6  []netip.Addr
	ordered bool
}

// first returns the index, below n, of the address that an answer begins with. It is random, to spread clients that use the first one.
func (e entry) first(n int) int {
	if e.ordered {
		return 0
	}
	return rand.IntN(n)
}

// NewOrderedZone is like NewZone, but the answers have the addresses in the order of hosts.
func NewOrderedZone(network string, hosts []Host) *Zone {
	z := NewZone(network, hosts)
	for name, e := range z.names {
		e.ordered = true
		z.names[name] = e
	}
	return z
}

// NewZone builds a network's table. A name shared by several hosts resolves to all of them. An address shared by
// several hosts resolves back to the first.
func NewZone(network string, hosts []Host) *Zone {
	z := &Zone{
		network: lower(network),
		names:   make(map[string]entry, 3*len(hosts)),
		ptr:     make(map[netip.Addr]string, len(hosts)),
	}

	for _, h := range hosts {
		for _, n := range h.Names {
			if n = trimDot(lower(n)); n != "" {
				e := z.names[n]
				e.add(h.Addrs)
				z.names[n] = e
			}
		}
		z.addPTR(network, h)
	}
	return z
}

func (z *Zone) addPTR(network string, h Host) {
	if h.OneWay || len(h.Names) == 0 || h.Names[0] == "" {
		return
	}
	for _, a := range h.Addrs {
		a = a.Unmap().WithZone("")
		if _, taken := z.ptr[a]; !taken && a.IsValid() {
			z.ptr[a] = trimDot(h.Names[0]) + "." + network + "."
		}
	}
}

func (e *entry) add(addrs []netip.Addr) {
	for _, a := range addrs {
		a = a.Unmap().WithZone("")
		switch {
		case !a.IsValid():
		case a.Is4() && !slices.Contains(e.v4, a):
			e.v4 = append(e.v4, a)
		case a.Is6() && !slices.Contains(e.v6, a):
			e.v6 = append(e.v6, a)
		}
	}
}

// qualified looks up a name of the form HOST.NETWORK. Both parts may contain dots, so it matches the suffix instead of
// splitting.
func (z *Zone) qualified(name string) (entry, bool) {
	host, ok := strings.CutSuffix(name, z.network)
	if host, dotted := strings.CutSuffix(host, "."); ok && dotted && z.network != "" {
		e, ok := z.names[host]
		return e, ok
	}
	return entry{}, false
}

// lookup returns the entry from the first zone that has name. Plain names take precedence over qualified ones, so a
// container called db.backend wins over db on the network backend.
func lookup(zones []*Zone, name string) (entry, bool) {
	name = trimDot(lower(name))
	for _, z := range zones {
		if e, ok := z.names[name]; ok {
			return e, true
		}
	}
	for _, z := range zones {
		if e, ok := z.qualified(name); ok {
			return e, true
		}
	}
	return entry{}, false
}

// lookupPTR returns the name of an address, or "".
func lookupPTR(zones []*Zone, a netip.Addr) string {
	for _, z := range zones {
		if target, ok := z.ptr[a]; ok {
			return target
		}
	}
	return ""
}

// lower folds only ASCII letters, as RFC 4343 requires.
func lower(s string) string {
	for i := range len(s) {
		if c := s[i]; c >= 'A' && c <= 'Z' {
			b := []byte(s)
			for ; i < len(b); i++ {
				if b[i] >= 'A' && b[i] <= 'Z' {
					b[i] += 'a' - 'A'
				}
			}
			return string(b)
		}
	}
	return s
}

func trimDot(s string) string { return strings.TrimSuffix(s, ".") }

// reverseAddr parses a name below in-addr.arpa (RFC 1035 section 3.5) or ip6.arpa (RFC 3596 section 2.5). It rejects
// partial addresses.
func reverseAddr(name string) (netip.Addr, bool) {
	name = trimDot(lower(name))
	if s, ok := strings.CutSuffix(name, ".in-addr.arpa"); ok {
		labels := strings.Split(s, ".")
		slices.Reverse(labels)
		a, err := netip.ParseAddr(strings.Join(labels, "."))
		return a, err == nil && a.Is4()
	}

	const nibblesLen = 32 + 31 // hexadecimal digits in reverse order, and the dots between them
	s, ok := strings.CutSuffix(name, ".ip6.arpa")
	if !ok || len(s) != nibblesLen {
		return netip.Addr{}, false
	}

	var text []byte
	for i := nibblesLen - 1; i >= 0; i -= 2 {
		if !isHex(s[i]) || (i > 0 && s[i-1] != '.') {
			return netip.Addr{}, false
		}
		text = append(text, s[i])
		if i%8 == 0 && i > 0 { // after every fourth digit
			text = append(text, ':')
		}
	}

	a, err := netip.ParseAddr(string(text))
	return a.Unmap(), err == nil
}

func isHex(c byte) bool { return c >= '0' && c <= '9' || c >= 'a' && c <= 'f' }
