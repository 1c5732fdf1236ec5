package nl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"github.com/vishvananda/netlink"
	nfnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Rule is a policy routing rule (ip-rule(8)). A selector with its zero value matches every packet.
type Rule struct {
	Six        bool // IPv6 rather than IPv4
	Priority   int  // the lowest comes first
	Mark, Mask uint32
	Input      string // the name of the incoming interface
	From, To   netip.Prefix
	FromUDP    [2]uint16 // the first and the last source port
	Table      uint32    // 0: the main table
	NoDefault  bool      // the table's default route does not count
}

func (r Rule) rule() *netlink.Rule {
	out := netlink.NewRule()
	out.Family, out.Priority, out.IifName, out.Table = netlink.FAMILY_V4, r.Priority, r.Input, int(cmp.Or(r.Table, unix.RT_TABLE_MAIN))
	if r.Six {
		out.Family = netlink.FAMILY_V6
	}
	if r.Mask != 0 {
		out.Mark, out.Mask = r.Mark, &r.Mask
	}
	if r.NoDefault {
		out.SuppressPrefixlen = 0
	}
	if r.FromUDP[0] != 0 {
		out.IPProto, out.Sport = unix.IPPROTO_UDP, netlink.NewRulePortRange(r.FromUDP[0], r.FromUDP[1])
	}
	if r.From.IsValid() {
		out.Src = toIPNet(r.From)
	}
	if r.To.IsValid() {
		out.Dst = toIPNet(r.To)
	}
	return out
}

// Rules lists the rules of both families. It omits the attributes that Rule has no field for.
func (c *Conn) Rules() ([]Rule, error) {
	rules, err := dump(func() ([]netlink.Rule, error) { return c.h.RuleList(netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list routing rules: %w", err)
	}

	var out []Rule
	for _, r := range rules {
		if r.Family != netlink.FAMILY_V4 && r.Family != netlink.FAMILY_V6 { // multicast routing has rules of its own
			continue
		}
		rule := Rule{Six: r.Family == netlink.FAMILY_V6, Priority: r.Priority, Mark: r.Mark, Input: r.IifName, To: fromIPNet(r.Dst)}
		rule.From, rule.NoDefault = fromIPNet(r.Src), r.SuppressPrefixlen == 0
		if r.IPProto == unix.IPPROTO_UDP && r.Sport != nil {
			rule.FromUDP = [2]uint16{r.Sport.Start, r.Sport.End}
		}
		if r.Mask != nil {
			rule.Mask = *r.Mask
		}
		if r.Table != unix.RT_TABLE_MAIN {
			rule.Table = uint32(r.Table)
		}
		out = append(out, rule)
	}
	return out, nil
}

// AddRule adds a rule, unless it exists.
func (c *Conn) AddRule(r Rule) error {
	rule := r.rule()
	rule.Protocol = unix.RTPROT_KERNEL // systemd-networkd deletes all other rules that it did not add

	if err := c.h.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add routing rule %d for table %d: %w", rule.Priority, rule.Table, err)
	}
	return nil
}

// DeleteRule removes a rule, if it exists.
func (c *Conn) DeleteRule(r Rule) error {
	rule := r.rule()
	if err := ignoreMissing(c.h.RuleDel(rule)); err != nil {
		return fmt.Errorf("delete routing rule %d for table %d: %w", rule.Priority, rule.Table, err)
	}
	return nil
}

// WatchRules is like WatchRoutes, for routing rules. Those that AddRule adds do not count.
func WatchRules(ctx context.Context, changed func()) error {
	return watch(ctx, "routing rules", subscribeRules, always, changed)
}

// subscribeRules is the counterpart of netlink.RouteSubscribe, which the library lacks.
func subscribeRules(updates chan<- struct{}, done <-chan struct{}) error {
	s, err := nfnl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE)
	if err != nil {
		return err
	}

	go func() {
		<-done
		s.Close()
	}()
	go func() {
		defer close(updates)
		for {
			messages, _, err := s.Receive()
			if err != nil {
				return
			}
			if len(messages) == 1 && isFromAddRule(messages[0]) {
				continue
			}
			select {
			case updates <- struct{}{}:
			default: // the watcher has yet to see earlier ones
			}
		}
	}()
	return nil
}

// isFromAddRule reports whether a message announces a new rule with AddRule's protocol, which other programs leave to the kernel.
func isFromAddRule(m syscall.NetlinkMessage) bool {
	const headerLen = 12 // struct fib_rule_hdr
	if m.Header.Type != unix.RTM_NEWRULE || len(m.Data) < headerLen {
		return false
	}
	for kind, value := range attributes(m.Data[headerLen:]) {
		if kind == unix.FRA_PROTOCOL {
			return len(value) == 1 && value[0] == unix.RTPROT_KERNEL
		}
	}
	return false
}
