package dnsd

import (
	"context"
	"net"
	"net/netip"
	"strings"

	"github.com/miekg/dns"
)

// ttl is the TTL of our records in seconds: long enough for one page load, and short enough that clients soon forget a
// removed container.
const ttl = 5

// Dial has the signature of net.Dialer.DialContext.
type Dial func(ctx context.Context, network, address string) (net.Conn, error)

// View is one container's view of DNS: its networks' zones in lookup order, and the upstreams for all other names.
type View struct {
	Zones     []*Zone
	Upstreams []netip.AddrPort
	Internal  bool // the container is only on internal networks; forward only through Dial
	// Dial, if set, connects to the upstreams. User-specified servers are dialled from inside the container, because
	// they may be on its networks. By default upstreams are dialled from this process's network namespace.
	Dial Dial
	// Suffix, if set, is a domain that may be appended to every name. Such a view is for a client that has other
	// resolvers, so unknown names are never forwarded.
	Suffix string
	// ZonesFor, if set, supplies the zones for one name, in place of Zones. The name is lower case, without the last dot.
	ZonesFor func(name string) []*Zone
	// LoadUpstreams, if set, supplies Upstreams and Ndots. It is called only for names in no zone, so that most queries need
	// not read resolv.conf.
	LoadUpstreams func() (upstreams []netip.AddrPort, ndots int)
	Ndots         int // the user's ndots option, or -1
}

// zonesFor returns the zones in which a name is looked up.
func (v View) zonesFor(name string) []*Zone {
	if v.ZonesFor == nil {
		return v.Zones
	}
	return v.ZonesFor(trimDot(lower(name)))
}

// lookup returns a name's entry in the view's zones.
func (v View) lookup(name string) (entry, bool) { return lookup(v.zonesFor(name), name) }

// local answers a question from the zones. ok is false if the name is not ours.
func (v View) local(q dns.Question) (rrs []dns.RR, ok bool) {
	if q.Qclass != dns.ClassINET {
		return nil, false
	}

	if q.Qtype == dns.TypePTR {
		a, isAddr := reverseAddr(q.Name)
		target := lookupPTR(v.zonesFor(q.Name), a)
		if !isAddr || target == "" {
			return nil, false
		}
		return []dns.RR{&dns.PTR{Hdr: header(q.Name, dns.TypePTR), Ptr: dns.Fqdn(target)}}, true
	}

	name, below := v.strip(q.Name)
	e, known := v.lookup(name)
	if !known && below {
		return nil, false // see rcodeForUnknown
	}
	if !known {
		// _service._proto.NAME is ours if NAME is, but has no records.
		return nil, q.Qtype == dns.TypeSRV && v.knowsServiceHost(q.Name)
	}

	// Never forward a known name: an upstream wildcard would answer for the family that it lacks.
	return e.records(q), true
}

// strip removes the view's suffix from name and reports whether it was present.
func (v View) strip(name string) (bare string, below bool) {
	if v.Suffix == "" {
		return name, false
	}
	bare, below = strings.CutSuffix(trimDot(lower(name)), "."+v.Suffix)
	return bare, below
}

// rcodeForUnknown returns the response code for an unknown name in a view with a suffix: NXDOMAIN within the suffix,
// and otherwise REFUSED, so that the client tries another server.
func (v View) rcodeForUnknown(name string) int {
	if _, below := v.strip(name); below || trimDot(lower(name)) == v.Suffix {
		return dns.RcodeNameError
	}
	return dns.RcodeRefused
}

func (v View) knowsServiceHost(name string) bool {
	labels := dns.SplitDomainName(name)
	if len(labels) < 3 || !strings.HasPrefix(labels[0], "_") || !strings.HasPrefix(labels[1], "_") {
		return false
	}
	_, known := v.lookup(strings.Join(labels[2:], "."))
	return known
}

// records returns the entry's records of the requested type.
// The name keeps the question's case, as resolvers that randomize case require.
func (e entry) records(q dns.Question) []dns.RR {
	var rrs []dns.RR
	if q.Qtype == dns.TypeA || q.Qtype == dns.TypeANY {
		for _, a := range e.rotated(e.v4) {
			rrs = append(rrs, &dns.A{Hdr: header(q.Name, dns.TypeA), A: a.AsSlice()})
		}
	}
	if q.Qtype == dns.TypeAAAA || q.Qtype == dns.TypeANY {
		for _, a := range e.rotated(e.v6) {
			rrs = append(rrs, &dns.AAAA{Hdr: header(q.Name, dns.TypeAAAA), AAAA: a.AsSlice()})
		}
	}
	return rrs
}

// rotated returns addrs starting at a random one, unless the entry's order is fixed. That spreads the clients that use
// only the first address.
func (e entry) rotated(addrs []netip.Addr) []netip.Addr {
	if len(addrs) < 2 {
		return addrs
	}
	k := e.first(len(addrs))
	return append(append(make([]netip.Addr, 0, len(addrs)), addrs[k:]...), addrs[:k]...)
}

func header(name string, rrtype uint16) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: rrtype, Class: dns.ClassINET, Ttl: ttl}
}

// needsSearchList reports whether an unknown name must not be forwarded. With ndots above 0 the user wants single-label
// names resolved through the search list, and an upstream answer would end that search.
func (v View) needsSearchList(q dns.Question) bool {
	return v.Ndots > 0 && (q.Qtype == dns.TypeA || q.Qtype == dns.TypeAAAA) && dns.CountLabel(q.Name) == 1
}

// reply builds a response to req.
func reply(req *dns.Msg, rcode int, rrs []dns.RR) *dns.Msg {
	m := new(dns.Msg).SetRcode(req, rcode)
	m.RecursionAvailable = true
	m.Answer = rrs
	m.Compress = true
	if opt := req.IsEdns0(); opt != nil {
		// An EDNS0 query gets an EDNS0 response (RFC 6891 section 6.1.1).
		m.SetEdns0(maxUDP, opt.Do())
		if opt.Version() != 0 {
			m.Answer, m.Rcode = nil, dns.RcodeBadVers
		}
	}
	return m
}

// udpSize returns the size of the largest UDP response that the client accepts.
func udpSize(req *dns.Msg) int {
	if opt := req.IsEdns0(); opt != nil && opt.UDPSize() > dns.MinMsgSize {
		return int(opt.UDPSize())
	}
	return dns.MinMsgSize
}
