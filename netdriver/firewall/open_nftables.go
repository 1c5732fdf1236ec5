package firewall

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// This file opens the host's own firewall. It adds our chains of accept rules to that firewall's tables, and jumps to
// them just before the default denial: the rule or policy that drops whatever no earlier rule has accepted. An
// evaluator, which simulates packets against one table, finds that denial, and planJumps chooses the positions.

// openNftables makes other programs' nftables tables, including the tables of iptables-nft, accept the traffic in o.
func (k *kernel) openNftables(o opening) error {
	chains, err := k.listChains()
	if err != nil {
		return err
	}

	var errs []error
	for _, family := range tableFamilies {
		if err := k.openFamily(family, chains, o); err != nil {
			errs = append(errs, closeAfter(err, k))
		}
	}
	return errors.Join(errs...)
}

func (k *kernel) openFamily(family tableFamily, chains []*nftables.Chain, o opening) error {
	c, err := k.dial()
	if err != nil {
		return err
	}

	var unreadable []error
	for _, ev := range evaluators(c, chains, family.family) {
		hasOurChains := ev.chains[openInputChain] != nil || ev.chains[openForwardChain] != nil
		locked := ev.table.Name == "firewalld" // firewalld admits no other writer
		if locked || (!o.wanted() && !hasOurChains) {
			continue
		}
		inTable := func(err error) error { return fmt.Errorf("table %s %s: %w", family.name, ev.table.Name, err) }
		if err := loadChains(ev); err != nil {
			unreadable = append(unreadable, inTable(err))
		}
		if err := openTable(ev, family, o); err != nil {
			return inTable(err) // the connection may hold unread replies
		}
	}
	return errors.Join(unreadable...)
}

// loadChains reads all rules of a table. A chain with a rule that the library cannot decode is removed from ev, so that
// the other chains can still be opened.
func loadChains(ev *evaluator) error {
	var errs []error
	for name := range ev.chains {
		if _, err := ev.rulesOf(name); err != nil {
			errs = append(errs, fmt.Errorf("chain %s stays as it is: %w", name, err))
			delete(ev.chains, name)
		}
	}
	return errors.Join(errs...)
}

// openTable changes one table, in a transaction for each hook. It writes nothing if the table is right.
func openTable(ev *evaluator, family tableFamily, o opening) error {
	toHost, forwarded := arbitraryPackets(family, o.uplinks)
	for _, h := range []struct {
		hook    *nftables.ChainHook
		ours    string
		rules   [][]expr.Any
		packets [][]packet
	}{
		{nftables.ChainHookInput, openInputChain, acceptPorts(o.ports, ev.usesXtables()), toHost},
		{nftables.ChainHookForward, openForwardChain, passRules(o.bridges, o.foreignBridges), forwarded},
	} {
		chains, err := classifyChains(ev, *h.hook, h.ours, h.packets)
		if err != nil {
			return err
		}
		jumps, needed := planJumps(chains, o)
		if err := writeOpening(ev, h.ours, h.rules, jumps, needed); err != nil {
			return err
		}
	}
	return nil
}

// arbitraryPackets returns packets that only a default denial drops, since no rule names their client, port or bridge.
// The packets of a group differ only in their protocol. uplinkNames are the interfaces of the IPv4 and IPv6 default
// routes.
func arbitraryPackets(family tableFamily, uplinkNames [2]string) (toHost, forwarded [][]packet) {
	const port, bridge = 48999, "minictl-any" // any values that no rule is likely to name
	for i, uplink := range uplinkNames {
		six := i == 1
		tableLacksFamily := (six && !family.six) || (!six && !family.four)
		// A dual-stack table may drop all packets of a family that the host does not use. That is not the default
		// denial.
		hostLacksFamily := family.four && family.six && uplink == "" && uplinkNames[1-i] != ""
		if tableLacksFamily || hostLacksFamily {
			continue
		}
		udp := packet{in: uplink, six: six, proto: unix.IPPROTO_UDP, port: port, tracked: true, arbitrary: true}
		tcp := udp
		tcp.proto = unix.IPPROTO_TCP
		toHost = append(toHost, []packet{tcp, udp})
		forwarded = append(forwarded,
			[]packet{{in: uplink, out: bridge, six: six, arbitrary: true}},
			[]packet{{in: bridge, out: uplink, six: six, arbitrary: true}})
	}
	return toHost, forwarded
}

// classifyChains describes the loaded chains for planJumps.
func classifyChains(ev *evaluator, hook nftables.ChainHook, ours string, packets [][]packet) (map[string]foreignChain, error) {
	chains := map[string]foreignChain{}
	for name, ch := range ev.chains {
		chain := foreignChain{
			hooked:      ch.Hooknum != nil && *ch.Hooknum == hook && ch.Type == nftables.ChainTypeFilter,
			policyDrops: ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop,
		}
		for _, r := range ev.rules[name] {
			classified, err := classify(ev, r, ours, packets)
			if err != nil {
				return nil, err
			}
			chain.rules = append(chain.rules, classified)
		}
		chains[name] = chain
	}
	return chains, nil
}

// classify describes a rule for planJumps, by simulating the groups of packets from arbitraryPackets.
func classify(ev *evaluator, r *nftables.Rule, ours string, packets [][]packet) (out foreignRule, err error) {
	if jumpsTo(r, ours) {
		return foreignRule{kind: ourJump}, nil
	}
	if onlyLogs(r) {
		return foreignRule{kind: logRule}, nil
	}
	for _, e := range r.Exprs {
		if v, ok := e.(*expr.Verdict); ok {
			out.target = v.Chain
		}
	}

	for _, group := range packets {
		dropped := 0
		for _, p := range group {
			outcome, err := ev.followRules([]*nftables.Rule{r}, p)
			if err != nil {
				return out, err
			}
			if outcome != drops {
				continue
			}

			v, err := ev.apply(r, p) // the target may come from a verdict map
			if err != nil {
				return out, err
			}
			out = foreignRule{kind: denyProtocolRule, target: v.Chain}
			dropped++
		}
		if dropped == len(group) {
			out.kind = denyAllRule
			break
		}
	}
	return out, nil
}

// onlyLogs reports whether a rule ends in logging or counting, and so has no verdict.
func onlyLogs(r *nftables.Rule) bool {
	if len(r.Exprs) == 0 {
		return false
	}
	switch last := r.Exprs[len(r.Exprs)-1].(type) {
	case *expr.Log, *expr.Counter:
		return true
	case *expr.Target:
		return isLogTarget(last.Name)
	}
	return false
}

func isLogTarget(name string) bool { return name == "LOG" || name == "NFLOG" }

// writeOpening commits the changes of one of our chains, and of the jumps to it. The chain is removed with the last jump.
func writeOpening(ev *evaluator, name string, want [][]expr.Any, jumps map[string]jumpPlan, needed bool) error {
	c := ev.conn
	ours := &nftables.Chain{Name: name, Table: ev.table}
	exists := ev.chains[name] != nil
	if needed && (!exists || !sameRules(want, ev.rules[name])) {
		c.AddChain(ours)
		c.FlushChain(ours)
		for _, exprs := range want {
			c.AddRule(&nftables.Rule{Table: ev.table, Chain: ours, Exprs: exprs})
		}
	}

	for base, p := range jumps {
		if err := queueJump(ev, base, name, p); err != nil {
			return err
		}
	}

	if exists && !needed {
		c.FlushChain(ours)
		c.DelChain(ours)
	}
	return c.Flush()
}

// queueJump adds the planned changes of the jumps from chain base to chain ours to the transaction.
func queueJump(ev *evaluator, base, ours string, p jumpPlan) error {
	rules := ev.rules[base]
	added := &nftables.Rule{Table: ev.table, Chain: ev.chains[base], Exprs: jump(ours)}
	switch {
	case p.insert && p.before == len(rules):
		ev.conn.AddRule(added)
	case p.insert:
		added.Position = rules[p.before].Handle
		ev.conn.InsertRule(added)
	}

	for _, i := range p.remove {
		if err := ev.conn.DelRule(rules[i]); err != nil {
			return err
		}
	}
	return nil
}

// acceptPorts returns a rule for each port. iptables before 1.8.8 can read a port only as an xtables match, whereas nft cannot load
// a saved ruleset that has one.
func acceptPorts(ports []HostPort, xtables bool) (rules [][]expr.Any) {
	anyPort := [2]uint16{0, math.MaxUint16}
	for _, p := range ports {
		proto := []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(protocols[p.Proto])}
		only := [2]uint16{p.Number, p.Number}

		var port []expr.Any
		switch {
		case !xtables:
			port = []expr.Any{loadPort(reg1), equals(bePort(p.Number)...)}
		case p.Proto == "tcp":
			port = []expr.Any{&expr.Match{Name: "tcp", Info: &xt.Tcp{SrcPorts: anyPort, DstPorts: only}}}
		default:
			port = []expr.Any{&expr.Match{Name: "udp", Info: &xt.Udp{SrcPorts: anyPort, DstPorts: only}}}
		}
		rules = append(rules, rule(proto, port, accept()))
	}
	return rules
}

// usesXtables reports whether one of the loaded rules has an xtables match.
func (ev *evaluator) usesXtables() bool {
	isMatch := func(e expr.Any) bool {
		_, ok := e.(*expr.Match)
		return ok
	}
	for _, rules := range ev.rules {
		for _, r := range rules {
			if slices.ContainsFunc(r.Exprs, isMatch) {
				return true
			}
		}
	}
	return false
}
