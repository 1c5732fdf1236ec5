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

	port     uint16     // destination; 0: any protocol and port
	tcp      bool       // TCP rather than UDP
	tracked  bool       // seen by conntrack; our rules exempt tunnels
	from, to netip.Addr // the peer, if port is set

	// arbitrary means that the packet stands for any client and any port, and serves to find the rule that denies by
	// default. It is assumed that no rule names its peer or port, and that it stays within rate limits.
	arbitrary bool
}

// somePort is the source port of a packet that has ports.
const somePort = 49152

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
}

// set is one of a table's sets or maps.
type set struct {
	elements []nftables.SetElement
	ranges   bool // the elements are interval bounds
}

// evaluators returns an evaluator for each foreign table of a family.
func evaluators(c *nftables.Conn, f nftables.TableFamily) ([]*evaluator, error) {
	chains, err := c.ListChainsOfTableFamily(f)
	if err != nil {
		return nil, fmt.Errorf("list chains: %w", err)
	}

	var out []*evaluator
	for _, ch := range chains {
		if ch.Table.Name == tableName {
			continue
		}
		i := slices.IndexFunc(out, func(ev *evaluator) bool { return ev.table.Name == ch.Table.Name })
		if i < 0 {
			i = len(out)
			out = append(out, &evaluator{
				conn: c, table: ch.Table, chains: map[string]*nftables.Chain{},
				rules: map[string][]*nftables.Rule{}, sets: map[string]set{},
			})
		}
		out[i].chains[ch.Name] = ch
	}
	return out, nil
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
	next := &expr.Verdict{Kind: expr.VerdictContinue}
	regs := map[uint32][]byte{} // register contents; nil if unknown
	unsure := false             // the rule tests an unknown property of the packet
	for _, e := range r.Exprs {
		fits := true
		switch e := e.(type) {
		case *expr.Meta:
			regs[e.Register] = p.meta(e.Key)
		case *expr.Ct:
			regs[e.Register] = p.ct(e.Key)
		case *expr.Bitwise:
			regs[e.DestRegister] = masked(regs[e.SourceRegister], e)
		case *expr.Payload:
			regs[e.DestRegister] = p.payload(e)
		case *expr.Fib:
			regs[e.Register] = p.fib(e)
		case *expr.Cmp:
			have := regs[e.Register]
			same := len(have) >= len(e.Data) && bytes.Equal(have[:len(e.Data)], e.Data)
			known := have != nil && (e.Op == expr.CmpOpEq || e.Op == expr.CmpOpNeq)
			unsure = unsure || !known
			fits = !known || same == (e.Op == expr.CmpOpEq)
		case *expr.Lookup:
			if p.port != 0 && bytes.Equal(regs[e.SourceRegister], p.from.AsSlice()) {
				regs[e.SourceRegister] = nil // do not load address sets: block lists can be huge
			}
			v, found, ranges, err := ev.lookup(e, regs[e.SourceRegister])
			if err != nil || v != nil {
				return v, err
			}
			// lookup finds only exact keys, so a port that it misses may still lie within one of the set's ranges.
			known := regs[e.SourceRegister] != nil && (found || p.port == 0 || !ranges)
			unsure = unsure || !known
			fits = !known || found != e.Invert
		case *expr.Match:
			same, known := p.matches(e)
			unsure = unsure || !known
			fits = !known || same
		case *expr.Verdict:
			// assumed says whether the rule counts as matching although it tests an unknown property.
			assumed := p.port != 0 && e.Kind == expr.VerdictAccept
			if p.arbitrary {
				// A rate-limiting chain has a return rule for packets within the limit, and drops the rest. Assume that
				// the packet returns, so that this drop is not taken for the default denial.
				assumed = e.Kind == expr.VerdictReturn
			}
			if unsure && !assumed {
				return next, nil
			}
			return e, nil
		case *expr.Reject:
			return rejectVerdict(unsure), nil
		case *expr.Target:
			if e.Name == "REJECT" {
				return rejectVerdict(unsure), nil
			}
		case *expr.Limit:
			unsure = unsure || !p.arbitrary || e.Over // only an arbitrary packet is known to be within the limit
		case *expr.Counter, *expr.Log:
		default:
			unsure = true
		}

		if !fits {
			return next, nil
		}
	}
	return next, nil
}

// protocol returns the IP protocol number of a packet that has a port.
func (p packet) protocol() byte {
	if p.tcp {
		return unix.IPPROTO_TCP
	}
	return unix.IPPROTO_UDP
}

// rejectVerdict returns the verdict of a reject statement.
func rejectVerdict(unsure bool) *expr.Verdict {
	if unsure {
		return &expr.Verdict{Kind: expr.VerdictContinue}
	}
	return &expr.Verdict{Kind: expr.VerdictDrop}
}

// lookup finds key in a set or verdict map. It does not evaluate intervals. The set is not loaded if key is nil.
func (ev *evaluator) lookup(e *expr.Lookup, key []byte) (v *expr.Verdict, found, ranges bool, err error) {
	if key == nil {
		return nil, false, false, nil
	}

	in, ok := ev.sets[e.SetName]
	if !ok {
		if in, err = ev.set(e.SetName); err != nil {
			return nil, false, false, err
		}
		ev.sets[e.SetName] = in
	}

	for _, el := range in.elements {
		if bytes.Equal(el.Key, key) {
			v, err := verdictOf(el.Val)
			return v, true, in.ranges, err
		}
	}
	return nil, false, in.ranges, nil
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

// verdictOf decodes the value of a verdict map's element, which the library leaves raw. It returns nil for an element
// of a plain set.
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

// meta returns the value of a meta key, or nil if it is unknown.
func (p packet) meta(key expr.MetaKey) []byte {
	switch key {
	case expr.MetaKeyIIFNAME:
		return ifname(p.in)
	case expr.MetaKeyOIFNAME:
		return ifname(p.out)
	case expr.MetaKeyIIF:
		return ifindex(p.in)
	case expr.MetaKeyOIF:
		return ifindex(p.out)
	case expr.MetaKeyPKTTYPE:
		return []byte{unix.PACKET_HOST}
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

// ifindex returns a link's index as a register value, for rules such as "iif lo". A missing link has index 0, which no
// rule names.
func ifindex(name string) []byte {
	c, err := nl.Here()
	if err != nil {
		return nil
	}
	defer c.Close()

	l, _ := c.Link(name)
	return nft.Native(uint32(l.Index)) //nolint:gosec // the kernel's are positive
}

// payload returns the header bytes that e loads, or nil if they are unknown.
func (p packet) payload(e *expr.Payload) []byte {
	protocol, source, destination := uint32(9), uint32(12), uint32(16) // offsets in the IPv4 header
	if p.six {
		protocol, source, destination = 6, 8, 24
	}

	var known []byte
	switch {
	case p.port == 0:
	case e.Base == expr.PayloadBaseTransportHeader && e.Offset < 4: // the header begins with the two ports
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
