package sandbox

import (
	"errors"
	"math"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// The policy routing rules (ip-rule(8)) for replies come shortly before the main table's rule, at 32766. One table is
// enough, because in each IP family only one of a container's interfaces serves its published ports.
const (
	replyPriority = 32700
	replyTable    = 32700
)

// Replies describes the packets that a container sends to clients of its published ports, in one IP family. Replies
// must leave through the interface that received the requests, even if another interface has the default route.
type Replies struct {
	Interface string
	From, Via netip.Addr // the container's address on Interface, and the gateway there
	Ports     []netdriver.PortMapping
}

// Route gives the replies a default route of their own in the container's network namespace. The kernel's reverse path
// filter (rp_filter) finds that route too, and so admits the requests.
func (r Replies) Route(s netdriver.Sandbox) error {
	in, err := nl.At(s.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	l, err := in.Link(r.Interface)
	if err != nil {
		return err
	}
	have, err := in.Rules()
	if err != nil {
		return err
	}
	if err := r.setRules(in, have, append(r.byPort(), r.bySource(), r.mainTableFirst())); err != nil {
		return err
	}
	return in.SetGatewayRoute(l.Index, r.route())
}

// Unroute reverts Route, whatever the ports were. It leaves another endpoint's route alone.
func (r Replies) Unroute(s netdriver.Sandbox) error {
	in, err := nl.At(s.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	have, err := in.Rules()
	if err != nil || !slices.Contains(have, r.bySource()) {
		return err
	}
	// Index 0 matches the route on any interface.
	return errors.Join(in.DeleteGatewayRoute(0, r.route()), r.setRules(in, have, nil))
}

// setRules replaces the family's rules for replies, including those of the endpoint that had the ports before.
func (r Replies) setRules(in *nl.Conn, have, want []nl.Rule) (err error) {
	for _, rule := range have {
		ours := rule == r.mainTableFirst() || rule.Table == replyTable && rule.Six == r.From.Is6()
		if ours && !slices.Contains(want, rule) {
			err = errors.Join(err, in.DeleteRule(rule))
		}
	}
	for _, rule := range want {
		err = errors.Join(err, in.AddRule(rule))
	}
	return err
}

func (r Replies) route() nl.GatewayRoute {
	return nl.GatewayRoute{To: nl.DefaultPrefix(r.Via), Via: r.Via, Table: replyTable}
}

// mainTableFirst returns the rule that tries the main table first, except for its default route, so that the
// container's own networks stay reachable.
func (r Replies) mainTableFirst() nl.Rule {
	return nl.Rule{Six: r.From.Is6(), Priority: replyPriority, NoDefault: true}
}

// bySource returns the rule that sends packets from r.From to replyTable.
func (r Replies) bySource() nl.Rule {
	return nl.Rule{Six: r.From.Is6(), Priority: replyPriority + 1, From: netip.PrefixFrom(r.From, r.From.BitLen()), Table: replyTable}
}

// byPort returns the rules for UDP sockets that are not bound to an address. Their replies have no source address until
// they are routed, so the rules match the source port. Consecutive ports share one rule.
func (r Replies) byPort() []nl.Rule {
	rule := nl.Rule{Six: r.From.Is6(), Priority: replyPriority + 2, Table: replyTable}
	if !rule.Six { // IPv6's rules cannot ask for a missing source
		rule.From = netip.PrefixFrom(netip.IPv4Unspecified(), 32)
	}

	var out []nl.Rule
	for _, p := range r.Ports {
		switch port, last := p.ContainerPort, len(out)-1; {
		case p.Proto != "udp" || port == 0 || port == math.MaxUint16: // the kernel refuses these two in a rule
		case last >= 0 && (port == out[last].FromUDP[1] || port == out[last].FromUDP[1]+1):
			out[last].FromUDP[1] = port
		default:
			rule.FromUDP = [2]uint16{port, port}
			out = append(out, rule)
		}
	}
	return out
}
