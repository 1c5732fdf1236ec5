package firewall

import (
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nl"
)

// Docker lets nothing through the host that it does not know, and leaves the chain DOCKER-USER to others, for rules of
// theirs. From there a jump leads to a chain of ours, which is all that we have outside of our table: packets of our bridges
// pass, for our table to judge. What they send to docker's containers is for docker to judge.
const (
	dockerTable = "filter"
	dockerUser  = "DOCKER-USER"
	dockerOurs  = "MINICTL"
)

// besideDocker has docker's chains, where there are any, let these bridges' packets through. Whatever is in the way there is
// found by Blocks, so that a failure is no more than told.
func (f *Firewall) besideDocker(bridges map[string]Bridge) {
	if err := f.kernel.passDocker(slices.Sorted(maps.Keys(bridges))); err != nil {
		f.log.Warn("docker's rules may drop the packets of containers", "err", err)
	}
}

func (k *kernel) passDocker(bridges []string) error {
	c, err := k.dial()
	if err != nil {
		return err
	}

	for _, family := range []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6} {
		all, err := c.ListChainsOfTableFamily(family)
		if err != nil {
			return fmt.Errorf("list chains: %w", joinClose(err, k))
		}

		find := func(name string) *nftables.Chain {
			i := slices.IndexFunc(all, func(ch *nftables.Chain) bool { return ch.Table.Name == dockerTable && ch.Name == name })
			if i < 0 {
				return nil
			}
			return all[i]
		}
		user, ours := find(dockerUser), find(dockerOurs)
		if user == nil || ours == nil && len(bridges) == 0 {
			continue
		}

		if err := passChain(c, user, ours, bridges); err != nil {
			return fmt.Errorf("let containers' packets pass by %s: %w", dockerUser, joinClose(err, k))
		}
	}
	return nil
}

// passChain makes our chain beside docker's what it has to be, if it is not. Without bridges it goes.
func passChain(c *nftables.Conn, user, ours *nftables.Chain, bridges []string) error {
	others, err := othersBridges(bridges)
	if err != nil {
		return err
	}

	want := passRules(bridges, others)
	rules, err := c.GetRules(user.Table, user)
	if err != nil {
		return err
	}

	rules = slices.DeleteFunc(rules, func(r *nftables.Rule) bool { return !jumpsTo(r, dockerOurs) })
	if ours != nil && len(bridges) > 0 {
		have, err := c.GetRules(ours.Table, ours)
		if err != nil || len(rules) == 1 && sameRules(want, have) {
			return err
		}
	}

	for _, r := range rules {
		if err := c.DelRule(r); err != nil {
			return err
		}
	}

	chain := c.AddChain(&nftables.Chain{Name: dockerOurs, Table: user.Table})
	c.FlushChain(chain)
	if len(bridges) == 0 {
		c.DelChain(chain)
		return c.Flush()
	}

	for _, exprs := range want {
		c.AddRule(&nftables.Rule{Table: user.Table, Chain: chain, Exprs: exprs})
	}

	c.InsertRule(&nftables.Rule{Table: user.Table, Chain: user, Exprs: jump(dockerOurs)}) // docker's own last rule may be to return
	return c.Flush()
}

// passRules are written as iptables reads them, which docker goes on using on the table.
func passRules(bridges, others []string) [][]expr.Any {
	by := func(key expr.MetaKey, name string) []expr.Any {
		return []expr.Any{meta(key, reg1), equals(ifname(name)...)}
	}
	var out [][]expr.Any
	for _, name := range bridges {
		out = append(out, rule(by(expr.MetaKeyOIFNAME, name), accept()))
	}
	for _, name := range others {
		out = append(out, rule(by(expr.MetaKeyOIFNAME, name), verdict(expr.VerdictReturn)))
	}
	for _, name := range bridges {
		out = append(out, rule(by(expr.MetaKeyIIFNAME, name), accept()))
	}
	return out
}

func jumpsTo(r *nftables.Rule, chain string) bool {
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		v, ok := e.(*expr.Verdict)
		return ok && v.Kind == expr.VerdictJump && v.Chain == chain
	})
}

// othersBridges are the host's bridges that are neither ours nor its way outside: docker's among them, whatever their names.
func othersBridges(ours []string) ([]string, error) {
	wires, err := uplinks()
	if err != nil {
		return nil, err
	}

	links, err := nl.LinksHere()
	if err != nil {
		return nil, err
	}

	var out []string
	for _, l := range links {
		if l.Kind == "bridge" && !slices.Contains(ours, l.Name) && !slices.Contains(wires[:], l.Name) {
			out = append(out, l.Name)
		}
	}

	slices.Sort(out)
	return out, nil
}
