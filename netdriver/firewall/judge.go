package firewall

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// packet is the first of a connection, as far as others' rules are followed: by interfaces, family and connection tracking. Of
// one that is for the host itself more is known.
type packet struct {
	in, out string
	six     bool
	dnat    bool // it came to a published port

	port     uint16     // destination; 0: any protocol and port
	tcp      bool       // the port is one of TCP, else of UDP
	tracked  bool       // by connection tracking; our own rules keep it from tunnels
	from, to netip.Addr // the other host, of a packet with a port
}

// ruling is what rules do with a packet; none: they let the next one decide.
type ruling int

const (
	none ruling = iota
	accepts
	drops
)

// judge follows packets through the chains of one table that is not ours. A rule that asks for more than is known of a packet
// is taken for one that does not fit; but of a packet for the host itself, which such a rule accepts, nothing bad is said.
type judge struct {
	conn   *nftables.Conn
	table  *nftables.Table
	chains map[string]*nftables.Chain
	rules  map[string][]*nftables.Rule // by chain, as far as packets have met them
	sets   map[string]set
}

// set is one of a table's sets or maps.
type set struct {
	elements []nftables.SetElement
	ranges   bool // its elements are the ends of ranges
}

// judges reads whose chains there are in tables of a family.
func judges(c *nftables.Conn, f nftables.TableFamily) ([]*judge, error) {
	chains, err := c.ListChainsOfTableFamily(f)
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}

	var out []*judge
	for _, ch := range chains {
		if f == nftables.TableFamilyINet && ch.Table.Name == tableName {
			continue
		}
		i := slices.IndexFunc(out, func(j *judge) bool { return j.table.Name == ch.Table.Name })
		if i < 0 {
			i = len(out)
			out = append(out, &judge{
				conn: c, table: ch.Table, chains: map[string]*nftables.Chain{},
				rules: map[string][]*nftables.Rule{}, sets: map[string]set{},
			})
		}
		out[i].chains[ch.Name] = ch
	}
	return out, nil
}

// passes reports whether a chain at a hook lets the packet through.
func (j *judge) passes(ch *nftables.Chain, p packet) (bool, error) {
	v, err := j.follow(ch.Name, p)
	if v == none && ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop {
		v = drops
	}
	return v != drops, err
}

func (j *judge) follow(chain string, p packet) (ruling, error) {
	ch := j.chains[chain]
	if ch == nil {
		return none, nil // made since the list was
	}

	rules, ok := j.rules[chain]
	if !ok {
		var err error
		if rules, err = j.conn.GetRules(j.table, ch); err != nil {
			return none, fmt.Errorf("list rules: %w", err)
		}
		j.rules[chain] = rules
	}

	for _, r := range rules {
		v, err := j.apply(r, p)
		if err != nil || v == nil {
			return none, err
		}

		switch v.Kind {
		case expr.VerdictAccept, expr.VerdictQueue:
			return accepts, nil
		case expr.VerdictDrop:
			return drops, nil
		case expr.VerdictReturn:
			return none, nil
		case expr.VerdictJump, expr.VerdictGoto:
			to, err := j.follow(v.Chain, p)
			if err != nil || to != none || v.Kind == expr.VerdictGoto {
				return to, err
			}
		}
	}
	return none, nil
}

// apply is what one rule says; to go on if it does not fit.
func (j *judge) apply(r *nftables.Rule, p packet) (*expr.Verdict, error) {
	goOn := &expr.Verdict{Kind: expr.VerdictContinue}
	held := map[uint32][]byte{} // what stands in the kernel's registers, as far as known
	unsure := false
	for _, e := range r.Exprs {
		fits := true
		switch e := e.(type) {
		case *expr.Meta:
			held[e.Register] = p.meta(e.Key)
		case *expr.Ct:
			held[e.Register] = p.ct(e.Key)
		case *expr.Bitwise:
			held[e.DestRegister] = masked(held[e.SourceRegister], e)
		case *expr.Payload:
			held[e.DestRegister] = p.payload(e)
		case *expr.Fib:
			held[e.Register] = p.fib(e)
		case *expr.Cmp:
			have := held[e.Register]
			same := len(have) >= len(e.Data) && bytes.Equal(have[:len(e.Data)], e.Data)
			known := have != nil && (e.Op == expr.CmpOpEq || e.Op == expr.CmpOpNeq)
			unsure = unsure || !known
			fits = !known || same == (e.Op == expr.CmpOpEq)
		case *expr.Lookup:
			if p.port != 0 && bytes.Equal(held[e.SourceRegister], p.from.AsSlice()) {
				held[e.SourceRegister] = nil
			}
			v, found, ranges, err := j.lookup(e, held[e.SourceRegister])
			if err != nil || v != nil {
				return v, err
			}
			known := held[e.SourceRegister] != nil && (found || p.port == 0 || !ranges) // a range may hold it
			unsure = unsure || !known
			fits = !known || found != e.Invert
		case *expr.Match:
			same, known := p.matches(e.Info)
			unsure = unsure || !known
			fits = !known || same
		case *expr.Verdict:
			if unsure && !(p.port != 0 && e.Kind == expr.VerdictAccept) {
				return goOn, nil
			}
			return e, nil
		case *expr.Reject:
			return refusal(unsure), nil
		case *expr.Target:
			if e.Name == "REJECT" {
				return refusal(unsure), nil
			}
		case *expr.Counter, *expr.Log:
		default:
			unsure = true
		}

		if !fits {
			return goOn, nil
		}
	}
	return goOn, nil
}

// matches is what iptables' own expressions say of the packet, as far as ufw and docker ask by them. The bits are the kernel's
// (xt_conntrack.h).
func (p packet) matches(info xt.InfoAny) (same, known bool) {
	switch m := info.(type) {
	case *xt.Comment:
		return true, true
	case *xt.ConntrackMtinfo3:
		const byState, isNew, isDNAT, isUntracked = 1 << 0, 1 << 3, 1 << 7, 1 << 8
		state := uint16(isNew)
		if p.dnat {
			state |= isDNAT
		}
		if p.port != 0 && !p.tracked {
			state = isUntracked // as our own rules have it
		}
		return (m.StateMask&state != 0) != (m.InvertFlags&byState != 0), m.MatchFlags == byState
	case *xt.AddrTypeV1:
		return m.Dest&(1<<unix.RTN_LOCAL) != 0, p.port != 0 && m.Source == 0 && m.Flags == 0
	}
	return false, false
}

// protocol is the number of the packet's, if it has a port.
func (p packet) protocol() byte {
	if p.tcp {
		return unix.IPPROTO_TCP
	}
	return unix.IPPROTO_UDP
}

// refusal is what rejecting comes to, if the rule fits.
func refusal(unsure bool) *expr.Verdict {
	if unsure {
		return &expr.Verdict{Kind: expr.VerdictContinue}
	}
	return &expr.Verdict{Kind: expr.VerdictDrop}
}

// lookup finds a value in a set, or what a map says to it. Ranges are not followed.
//
// Sets of addresses are not even read: there are block lists of a hundred thousand.
func (j *judge) lookup(e *expr.Lookup, key []byte) (v *expr.Verdict, found, ranges bool, err error) {
	if key == nil {
		return nil, false, false, nil
	}

	in, ok := j.sets[e.SetName]
	if !ok {
		if in, err = j.set(e.SetName); err != nil {
			return nil, false, false, err
		}
		j.sets[e.SetName] = in
	}

	for _, el := range in.elements {
		if bytes.Equal(el.Key, key) {
			v, err := verdictOf(el.Val)
			return v, true, in.ranges, err
		}
	}
	return nil, false, in.ranges, nil
}

func (j *judge) set(name string) (set, error) {
	s, err := j.conn.GetSetByName(j.table, name)
	if err != nil {
		return set{}, fmt.Errorf("find set: %w", err)
	}
	elements, err := j.conn.GetSetElements(s)
	if err != nil {
		return set{}, fmt.Errorf("list set: %w", err)
	}
	return set{elements, s.Interval}, nil
}

// verdictOf reads what a map says to a key, which the library leaves as the kernel sent it; nil of a set, which says nothing.
func verdictOf(data []byte) (*expr.Verdict, error) {
	if len(data) == 0 {
		return nil, nil
	}

	ad, err := netlink.NewAttributeDecoder(data)
	if err != nil {
		return nil, fmt.Errorf("read verdict: %w", err)
	}

	ad.ByteOrder = binary.BigEndian
	var v expr.Verdict
	for ad.Next() {
		switch ad.Type() {
		case unix.NFTA_VERDICT_CODE:
			v.Kind = expr.VerdictKind(int32(ad.Uint32()))
		case unix.NFTA_VERDICT_CHAIN:
			v.Chain = ad.String()
		}
	}
	return &v, ad.Err()
}

// meta is what the packet answers to a question of nftables' meta; nil: unknown.
func (p packet) meta(key expr.MetaKey) []byte {
	name := func(s string) []byte { return append([]byte(s), make([]byte, unix.IFNAMSIZ-len(s))...) }
	switch key {
	case expr.MetaKeyIIFNAME:
		return name(p.in)
	case expr.MetaKeyOIFNAME:
		return name(p.out)
	case expr.MetaKeyNFPROTO:
		if p.six {
			return []byte{unix.NFPROTO_IPV6}
		}
		return []byte{unix.NFPROTO_IPV4}
	case expr.MetaKeyL4PROTO:
		if p.port != 0 {
			return []byte{p.protocol()}
		}
	}
	return nil
}

// payload is a part of the packet's headers: the protocol, where it is from, and the port it is for.
func (p packet) payload(e *expr.Payload) []byte {
	protocol, source, destination := uint32(9), uint32(12), uint32(16) // where they stand in IPv4's header
	if p.six {
		protocol, source, destination = 6, 8, 24
	}

	var known []byte
	switch {
	case p.port == 0:
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset < 4:
		const somePort = 49152 // as senders of tunnels choose theirs
		known = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, somePort), p.port)[e.Offset:]
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == protocol:
		known = []byte{p.protocol()}
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == source:
		known = p.from.AsSlice()
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == destination:
		known = p.to.AsSlice()
	}

	if int(e.Len) > len(known) {
		return nil
	}
	return known[:e.Len] // of an address, nft asks for as many bytes as a prefix has
}

// fib is the kind of address the packet is for.
func (p packet) fib(e *expr.Fib) []byte {
	if p.port == 0 || !e.ResultADDRTYPE || !e.FlagDADDR {
		return nil
	}
	return binary.NativeEndian.AppendUint32(nil, unix.RTN_LOCAL)
}

// ct is the same of connection tracking. The bits are the kernel's (nf_conntrack_common.h).
func (p packet) ct(key expr.CtKey) []byte {
	const isNew, isUntracked, isDNAT = 1 << 3, 1 << 6, 1 << 5
	switch {
	case key == expr.CtKeySTATE && p.port != 0 && !p.tracked:
		return binary.NativeEndian.AppendUint32(nil, isUntracked) // as our own rules have it
	case key == expr.CtKeySTATE:
		return binary.NativeEndian.AppendUint32(nil, isNew)
	case key == expr.CtKeySTATUS && p.dnat:
		return binary.NativeEndian.AppendUint32(nil, isDNAT)
	case key == expr.CtKeySTATUS:
		return make([]byte, 4)
	}
	return nil
}

// masked is a register after an and and an exclusive or; nil if it was unknown.
func masked(have []byte, e *expr.Bitwise) []byte {
	if len(have) != len(e.Mask) || len(have) != len(e.Xor) {
		return nil
	}
	out := make([]byte, len(have))
	for i := range have {
		out[i] = have[i]&e.Mask[i] ^ e.Xor[i]
	}
	return out
}
