package dnsd

import (
	"encoding/binary"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/miekg/dns"
)

// fastConn wraps a container's UDP socket and answers the most common queries inline: A and AAAA for a known name. That
// takes two system calls and a lookup, several times less than unpacking the message in a new goroutine. ReadFrom
// returns all other queries.
type fastConn struct {
	*net.UDPConn
	log      *slog.Logger
	view     func() View
	queries  *atomic.Uint64
	throttle *throttle // delays reading while the container sends too many queries for upstream servers
	out      []byte    // the buffer for responses, which is reused
}

// withFastPath wraps a socket in a fastConn. A wildcard socket is left to the library, which sends each response from
// the address that was queried.
func (s *Server) withFastPath(pc net.PacketConn, p *throttle, view func() View) net.PacketConn {
	udp, ok := pc.(*net.UDPConn)
	if !ok {
		return pc
	}
	if local, ok := udp.LocalAddr().(*net.UDPAddr); !ok || local.IP.IsUnspecified() {
		return pc
	}
	return &fastConn{UDPConn: udp, log: s.log, view: view, queries: &s.queries, throttle: p}
}

// ReadFrom returns the next query that the fast path does not answer. It is not safe for concurrent use.
func (c *fastConn) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		c.throttle.wait()
		n, from, err := c.ReadFromUDPAddrPort(b)
		if err != nil {
			return 0, nil, err
		}

		q, ok := parseSimple(b[:n])
		if ok {
			c.out, ok = c.view().fastAnswer(c.out[:0], b[:n], q)
		}
		if !ok {
			return n, net.UDPAddrFromAddrPort(from), nil
		}

		c.queries.Add(1)
		if _, err := c.WriteToUDPAddrPort(c.out, from); err != nil {
			c.log.Debug("query unanswered", "err", err)
		}
	}
}

// simpleQuery is an A or AAAA query without unusual flags or options.
type simpleQuery struct {
	name     string // as asked, without the last dot
	end      int    // of the question, in bytes from the message's start
	qtype    uint16
	opt      bool // asked with EDNS0
	dnssecOK bool // the DO bit
	size     int  // of the largest response that the client accepts
}

// parseSimple parses a simpleQuery. ok is false for any other packet, well-formed or not.
func parseSimple(b []byte) (q simpleQuery, ok bool) {
	if !hasSimpleHeader(b) {
		return q, false
	}

	name, at, ok := simpleName(b, headerLen)
	if !ok || len(b) < at+typeClassLen || binary.BigEndian.Uint16(b[at+2:]) != dns.ClassINET {
		return q, false
	}

	q = simpleQuery{name: name, end: at + typeClassLen, qtype: binary.BigEndian.Uint16(b[at:]), size: dns.MinMsgSize}
	if q.qtype != dns.TypeA && q.qtype != dns.TypeAAAA {
		return q, false
	}
	if binary.BigEndian.Uint16(b[additionalCountAt:]) == 0 {
		return q, len(b) == q.end
	}

	opt := b[q.end:]
	if !isSimpleOPT(opt) {
		return q, false
	}

	q.opt = true
	q.dnssecOK = opt[optFlagsAt]&flagDNSSECOK != 0
	q.size = max(q.size, int(binary.BigEndian.Uint16(opt[optUDPSizeAt:])))
	return q, true
}

// hasSimpleHeader reports whether b is a standard query with one question, and no records except one for EDNS0.
func hasSimpleHeader(b []byte) bool {
	return len(b) >= headerLen &&
		b[highFlagsAt]&(flagResponse|opcodeMask) == 0 &&
		binary.BigEndian.Uint16(b[questionCountAt:]) == 1 &&
		binary.BigEndian.Uint16(b[answerCountAt:]) == 0 &&
		binary.BigEndian.Uint16(b[authorityCountAt:]) == 0 &&
		binary.BigEndian.Uint16(b[additionalCountAt:]) <= 1
}

// isSimpleOPT reports whether b is an OPT record with the root name, version 0 and no options.
func isSimpleOPT(b []byte) bool {
	return len(b) == optLen && b[0] == 0 &&
		binary.BigEndian.Uint16(b[optTypeAt:]) == dns.TypeOPT &&
		b[optVersionAt] == 0 &&
		binary.BigEndian.Uint16(b[optDataLenAt:]) == 0
}

// simpleName parses an uncompressed name of letters, digits, - and _, which needs no escaping.
func simpleName(b []byte, from int) (name string, end int, ok bool) {
	var text [maxNameLen]byte
	n, at := 0, from
	for at < len(b) && b[at] != 0 {
		l := int(b[at])
		at++
		if l > maxLabel || at+l > len(b) || at+l-from >= maxNameLen {
			return "", 0, false
		}
		for _, c := range b[at : at+l] {
			isAlphanumeric := (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z')
			if !isAlphanumeric && c != '-' && c != '_' {
				return "", 0, false
			}
			text[n] = c
			n++
		}
		text[n] = '.'
		n, at = n+1, at+l
	}

	if n == 0 || at >= len(b) {
		return "", 0, false
	}
	return string(text[:n-1]), at + 1, true
}

// fastAnswer appends the same response that the slow path would give. ok is false if the name is unknown or the
// response is too large.
func (v View) fastAnswer(out, query []byte, q simpleQuery) (answer []byte, ok bool) {
	name, _ := v.strip(q.name)
	e, known := v.lookup(name)
	addrs := e.v4
	if q.qtype == dns.TypeAAAA {
		addrs = e.v6
	}
	if !known || len(addrs) > 0xffff { // the header's count of answers has 16 bits
		return out, false
	}

	highFlags := flagResponse | query[highFlagsAt]&flagRecursionDesired
	lowFlags := flagRecursionAvailable | query[lowFlagsAt]&flagCheckingDisabled
	out = append(out, query[0], query[1], highFlags, lowFlags, 0, 1) // the query's ID, the flags, one question
	out = binary.BigEndian.AppendUint16(out, uint16(len(addrs)))
	out = append(out, 0, 0, 0, query[additionalCountAt+1]) // no authority records; an OPT if the query has one
	out = append(out, query[headerLen:q.end]...)

	if n := len(addrs); n > 0 {
		first := e.first(n)
		for i := range n {
			out = appendAddress(out, q.qtype, addrs[(first+i)%n])
		}
	}

	if q.opt {
		// The OPT record has the root name and our UDP size. Its extended code, version, flags and data length are
		// zero.
		out = append(out, 0, 0, byte(dns.TypeOPT), maxUDP>>8, maxUDP&0xff, 0, 0, 0, 0, 0, 0)
		if q.dnssecOK {
			out[len(out)-optLen+optFlagsAt] = flagDNSSECOK
		}
	}
	return out, len(out) <= q.size
}

// appendAddress appends a record whose name is a compression pointer to the question (RFC 1035 section 4.1.4).
func appendAddress(out []byte, rrtype uint16, a netip.Addr) []byte {
	const pointer = 0xc0 // the next byte is the offset of the name
	// The name, the type and the class take two bytes each, and the TTL four. The address follows with its length.
	out = append(out, pointer, headerLen, 0, byte(rrtype), 0, dns.ClassINET, 0, 0, 0, ttl)
	if rrtype == dns.TypeA {
		b := a.As4()
		return append(append(out, 0, byte(len(b))), b[:]...)
	}
	b := a.As16()
	return append(append(out, 0, byte(len(b))), b[:]...)
}
