package firewall

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
	"github.com/minictl/minictl/netdriver/nl"
)

// packet models the first packet of a connection. Of a forwarded packet only the interfaces, family and conntrack state
// are known. A packet to or from the host itself also has a port and a peer.
type packet struct {
	in, out string // the names of the input and output interfaces
	six     bool
	dnat    bool // addressed to a published port

	port     uint16     // destination; 0: any port
	proto    uint8      // IP protocol number; 0: unknown
	tracked  bool       // seen by conntrack; our rules exempt tunnels
	from, to netip.Addr // the peer, if port is set

	// arbitrary means that the packet stands for any client and any port, and serves to find the rule that denies by
	// default. It is assumed that no rule names its peer or port, and that it stays within rate limits.
	arbitrary bool
}

// somePort is the source port of a packet that has ports.
const somePort = 49152

// The first packet of a TCP connection has only this flag, in the header's byte at this offset.
const synFlag, tcpFlagsOffset = 0x02, 13

// ruling is the outcome of evaluating a chain. none leaves the decision to the calling chain or the policy.
type ruling int

const (
	none ruling = iota
	accepts
	drops
)

// evaluator simulates packets against one table of another program, such as ufw. A rule that tests an unknown property
// of the packet is assumed not to match. The exception is an accept rule for the host's own traffic, which is assumed
// to match to avoid false alarms.
type evaluator struct {
	conn   *nftables.Conn
	table  *nftables.Table
	chains map[string]*nftables.Chain
	rules  map[string][]*nftables.Rule // by chain, loaded on first visit
	sets   map[string]set

	linkIndexes map[string][]byte // by name, looked up on first use
}

// set is one of a table's sets or maps.
type set struct {
	elements []nftables.SetElement
	ranges   bool // the elements are interval bounds
}

// listChains returns the chains of all tables.
func (k *kernel) listChains() ([]*nftables.Chain, error) {
	c, err := k.dial()
	if err != nil {
		return nil, err
	}
	chains, err := c.ListChains()
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", closeAfter(err, k))
	}
	return chains, nil
}

// evaluators returns an evaluator for each foreign table of a family. chains is the result of listChains.
func evaluators(c *nftables.Conn, chains []*nftables.Chain, f nftables.TableFamily) (out []*evaluator) {
	for _, ch := range chains {
		if ch.Table.Name == tableName || ch.Table.Family != f {
			continue
		}
		i := slices.IndexFunc(out, func(ev *evaluator) bool { return ev.table.Name == ch.Table.Name })
		if i < 0 {
			i = len(out)
			out = append(out, &evaluator{
				conn: c, table: ch.Table, chains: map[string]*nftables.Chain{},
				rules: map[string][]*nftables.Rule{}, sets: map[string]set{}, linkIndexes: map[string][]byte{},
			})
		}
		out[i].chains[ch.Name] = ch
	}
	return out
}

// passes reports whether a base chain accepts the packet.
func (ev *evaluator) passes(ch *nftables.Chain, p packet) (bool, error) {
	v, err := ev.follow(ch.Name, p)
	if v == none && ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop {
		v = drops
	}
	return v != drops, err
}

// rulesOf returns a chain's rules. A chain that did not exist when the chains were listed has none.
func (ev *evaluator) rulesOf(chain string) ([]*nftables.Rule, error) {
	rules, loaded := ev.rules[chain]
	if loaded || ev.chains[chain] == nil {
		return rules, nil
	}

	rules, err := ev.conn.GetRules(ev.table, ev.chains[chain])
	if err != nil {
		return nil, fmt.Errorf("list rules: %w", err)
	}
	ev.rules[chain] = rules
	return rules, nil
}

func (ev *evaluator) follow(chain string, p packet) (ruling, error) {
	rules, err := ev.rulesOf(chain)
	if err != nil {
		return none, err
	}
	return ev.followRules(rules, p)
}

// followRules evaluates rules in order, including the chains that they jump to, until a rule decides.
func (ev *evaluator) followRules(rules []*nftables.Rule, p packet) (ruling, error) {
	for _, r := range rules {
		v, err := ev.apply(r, p)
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
			to, err := ev.follow(v.Chain, p)
			if to == drops && v.Chain == dockerUser && p.dnat {
				to = none // closing published ports is that chain's purpose, and no fault
			}
			if err != nil || to != none || v.Kind == expr.VerdictGoto {
				return to, err
			}
		}
	}
	return none, nil
}

// apply returns one rule's verdict, or VerdictContinue if the rule does not match.
func (ev *evaluator) apply(r *nftables.Rule, p packet) (*expr.Verdict, error) {
	v, unsure, err := ev.test(r, p)
	if v == nil || (unsure && !p.isAssumedToMatch(v)) {
		return &expr.Verdict{Kind: expr.VerdictContinue}, err
	}
	return v, err
}

// isAssumedToMatch reports whether a rule with this verdict counts as matching although it tests an unknown property.
func (p packet) isAssumedToMatch(v *expr.Verdict) bool {
	if p.arbitrary {
		// A rate-limiting chain has a return rule for packets within the limit, and drops the rest. Assume that the
		// packet returns, so that this drop is not taken for the default denial.
		return v.Kind == expr.VerdictReturn
	}
	return p.port != 0 && v.Kind == expr.VerdictAccept
}

// test returns a rule's verdict, or nil if the rule has none or cannot match. unsure is set if the rule tests an
// unknown property of the packet.
func (ev *evaluator) test(r *nftables.Rule, p packet) (v *expr.Verdict, unsure bool, err error) {
	var regs registers
	for _, e := range r.Exprs {
		same, known := true, true
		switch e := e.(type) {
		case *expr.Meta:
			regs.set(e.Register, ev.meta(p, e.Key))
		case *expr.Ct:
			regs.set(e.Register, p.ct(e.Key))
		case *expr.Bitwise:
			regs.set(e.DestRegister, masked(regs.get(e.SourceRegister), e))
		case *expr.Payload:
			regs.set(e.DestRegister, p.payload(e))
		case *expr.Fib:
			regs.set(e.Register, p.fib(e))
		case *expr.Cmp:
			same, known = compare(regs.get(e.Register), e.Op, e.Data)
		case *expr.Range:
			have := regs.get(e.Register)
			isWithin := bytes.Compare(e.FromData, have) <= 0 && bytes.Compare(have, e.ToData) <= 0
			same, known = isWithin == (e.Op == expr.CmpOpEq), len(have) == len(e.FromData)
		case *expr.Lookup:
			var element *nftables.SetElement
			if element, known, err = ev.lookup(e, &regs, p); err != nil {
				return nil, false, err
			}
			isMap := e.IsDestRegSet
			isVerdictMap := isMap && e.DestRegister == unix.NFT_REG_VERDICT
			switch {
			case isVerdictMap && element != nil:
				v, err := verdictOf(element.Val)
				return v, unsure, err
			case isVerdictMap && !known: // the map may have any verdict for the packet
				return &expr.Verdict{Kind: expr.VerdictAccept}, true, nil
			case isMap:
				regs.set(e.DestRegister, nil)
			}
			same = (element != nil) != e.Invert
		case *expr.Match:
			same, known = p.matches(e)
		case *expr.Verdict:
			return e, unsure, nil
		case *expr.Reject:
			return &expr.Verdict{Kind: expr.VerdictDrop}, unsure, nil
		case *expr.Target:
			if e.Name == "REJECT" {
				return &expr.Verdict{Kind: expr.VerdictDrop}, unsure, nil
			}
		case *expr.Limit:
			known = p.arbitrary && !e.Over // only an arbitrary packet is known to be within the limit
		case *expr.Counter, *expr.Log:
		default:
			known = false
		}

		if known && !same {
			return nil, false, nil
		}
		unsure = unsure || !known
	}
	return nil, false, nil
}

// registers has the values that a rule has loaded, by the 32-bit register at which each begins. nil is unknown.
type registers [unix.NFT_REG32_15 + 1][]byte

// register32 returns the first of the 32-bit registers that a register of 128 bits stands for.
func register32(r uint32) uint32 {
	if unix.NFT_REG_1 <= r && r <= unix.NFT_REG_4 {
		return unix.NFT_REG32_00 + 4*(r-unix.NFT_REG_1)
	}
	return r
}

func (regs *registers) set(r uint32, value []byte) {
	if r = register32(r); int(r) < len(regs) {
		regs[r] = value
	}
}

func (regs *registers) get(r uint32) []byte {
	if r = register32(r); int(r) < len(regs) {
		return regs[r]
	}
	return nil
}

// fields returns the values that make up a set's key of size bytes, or nil if one is unknown. The fields of a
// concatenation, such as "meta l4proto . th dport", are padded to whole registers.
func (regs *registers) fields(r uint32, size int) (fields [][]byte) {
	if first := regs.get(r); len(first) >= size {
		return [][]byte{first[:size]}
	}

	for r = register32(r); size > 0; {
		field := padded(slices.Clone(regs.get(r)))
		if len(field) == 0 || len(field) > size {
			return nil
		}
		fields = append(fields, field)
		size -= len(field)
		r += uint32(len(field) / 4) //nolint:gosec // a register's size
	}
	return fields
}

// compare evaluates a comparison of a register's value, which is nil if it is unknown.
func compare(have []byte, op expr.CmpOp, data []byte) (same, known bool) {
	if have == nil {
		return false, false
	}

	order := bytes.Compare(have[:min(len(have), len(data))], data)
	switch op {
	case expr.CmpOpEq:
		return order == 0, true
	case expr.CmpOpNeq:
		return order != 0, true
	case expr.CmpOpLt:
		return order < 0, true
	case expr.CmpOpLte:
		return order <= 0, true
	case expr.CmpOpGt:
		return order > 0, true
	case expr.CmpOpGte:
		return order >= 0, true
	}
	return false, false
}

// lookup returns the element of a set or map that has the packet's key, or nil. The set is not loaded if the key is
// unknown.
func (ev *evaluator) lookup(e *expr.Lookup, regs *registers, p packet) (found *nftables.SetElement, known bool, err error) {
	first := regs.get(e.SourceRegister)
	if first == nil {
		return nil, false, nil
	}
	if p.from.IsValid() && bytes.Equal(first, p.from.AsSlice()) {
		return nil, p.arbitrary, nil // do not load address sets: block lists can be huge
	}

	in, ok := ev.sets[e.SetName]
	if !ok {
		if in, err = ev.set(e.SetName); err != nil {
			return nil, false, err
		}
		ev.sets[e.SetName] = in
	}
	if len(in.elements) == 0 {
		return nil, true, nil
	}

	fields := regs.fields(e.SourceRegister, len(in.elements[0].Key))
	if fields == nil {
		return nil, false, nil
	}
	return in.find(fields), true, nil
}

// find returns the element that has a key, or nil.
func (s set) find(fields [][]byte) *nftables.SetElement {
	key := slices.Concat(fields...)
	var nearest *nftables.SetElement // of ranges with an element for each bound: the last bound that is not above the key
	for i := range s.elements {
		el := &s.elements[i]
		switch {
		case len(el.KeyEnd) > 0:
			if fieldsWithin(fields, el.Key, el.KeyEnd) {
				return el
			}
		case bytes.Equal(el.Key, key) && !el.IntervalEnd:
			return el
		case s.ranges && len(fields) == 1 && bytes.Compare(el.Key, key) <= 0:
			if nearest == nil {
				nearest = el
			}
			// Where two ranges touch, the end of the first has the same key as the beginning of the second.
			if order := bytes.Compare(el.Key, nearest.Key); order > 0 || (order == 0 && !el.IntervalEnd) {
				nearest = el
			}
		}
	}

	if nearest == nil || nearest.IntervalEnd {
		return nil
	}
	return nearest
}

// fieldsWithin reports whether each field of a key lies between the same fields of two other keys.
func fieldsWithin(fields [][]byte, first, last []byte) bool {
	for _, field := range fields {
		size := len(field)
		if size > min(len(first), len(last)) || bytes.Compare(field, first[:size]) < 0 || bytes.Compare(field, last[:size]) > 0 {
			return false
		}
		first, last = first[size:], last[size:]
	}
	return true
}

func (ev *evaluator) set(name string) (set, error) {
	s, err := ev.conn.GetSetByName(ev.table, name)
	if err != nil {
		return set{}, fmt.Errorf("find set: %w", err)
	}
	elements, err := ev.conn.GetSetElements(s)
	if err != nil {
		return set{}, fmt.Errorf("list set: %w", err)
	}
	return set{elements, s.Interval}, nil
}

// verdictOf decodes the value of a verdict map's element, which the library leaves raw.
func verdictOf(data []byte) (*expr.Verdict, error) {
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

// meta returns the value of a meta key, or nil if it is unknown.
func (ev *evaluator) meta(p packet, key expr.MetaKey) []byte {
	switch key {
	case expr.MetaKeyIIFNAME:
		return ifname(p.in)
	case expr.MetaKeyOIFNAME:
		return ifname(p.out)
	case expr.MetaKeyIIF:
		return ev.ifindex(p.in)
	case expr.MetaKeyOIF:
		return ev.ifindex(p.out)
	case expr.MetaKeyPKTTYPE:
		return []byte{unix.PACKET_HOST}
	case expr.MetaKeyNFPROTO:
		if p.six {
			return []byte{unix.NFPROTO_IPV6}
		}
		return []byte{unix.NFPROTO_IPV4}
	case expr.MetaKeyL4PROTO:
		if p.proto != 0 {
			return []byte{p.proto}
		}
	}
	return nil
}

// ifindex returns a link's index as a register value, for rules such as "iif lo". A missing link has index 0, which no
// rule names.
func (ev *evaluator) ifindex(name string) []byte {
	if index, ok := ev.linkIndexes[name]; ok {
		return index
	}
	c, err := nl.Here()
	if err != nil {
		return nil
	}
	defer c.Close()

	l, _ := c.Link(name)
	ev.linkIndexes[name] = nft.Native(uint32(l.Index)) //nolint:gosec // the kernel's are positive
	return ev.linkIndexes[name]
}

// payload returns the header bytes that e loads, or nil if they are unknown.
func (p packet) payload(e *expr.Payload) []byte {
	protocol, source, destination := uint32(9), uint32(12), uint32(16) // offsets in the IPv4 header
	if p.six {
		protocol, source, destination = 6, 8, 24
	}

	var known []byte
	switch {
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == protocol && p.proto != 0:
		known = []byte{p.proto}
	case p.port == 0:
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset == tcpFlagsOffset && p.proto == unix.IPPROTO_TCP:
		known = []byte{synFlag}
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset < 4: // the header begins with the two ports
		known = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, somePort), p.port)[e.Offset:]
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == source:
		known = p.from.AsSlice()
	case e.Base == expr.PayloadBaseNetworkHeader && e.Offset == destination:
		known = p.to.AsSlice()
	}

	if int(e.Len) > len(known) {
		return nil
	}
	return known[:e.Len] // nft loads only the bytes that a prefix covers
}

// fib returns the type of the destination address, or nil if it is unknown.
func (p packet) fib(e *expr.Fib) []byte {
	if p.port == 0 || !e.ResultADDRTYPE || !e.FlagDADDR {
		return nil
	}
	return nft.Native(unix.RTN_LOCAL)
}

// ct returns the value of a conntrack key, or nil if it is unknown. The bits come from nf_conntrack_common.h.
func (p packet) ct(key expr.CtKey) []byte {
	const isNew, isUntracked, isDNAT = 1 << 3, 1 << 6, 1 << 5
	switch {
	case key == expr.CtKeySTATE && p.port != 0 && !p.tracked:
		return nft.Native(isUntracked) // by our notrack rules
	case key == expr.CtKeySTATE:
		return nft.Native(isNew)
	case key == expr.CtKeySTATUS && p.dnat:
		return nft.Native(isDNAT)
	case key == expr.CtKeySTATUS:
		return make([]byte, 4)
	}
	return nil
}

// masked applies a bitwise expression to a register. It returns nil if the register is unknown.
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
