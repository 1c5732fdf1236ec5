package firewall

import (
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nl"
)

// Docker drops forwarded packets that it does not know, and provides the chain DOCKER-USER for exceptions. We add a
// jump from there to a chain of ours. That chain accepts our bridges' packets, which
// our table filters, and leaves packets for docker's containers to docker.
const (
	dockerTable = "filter"
	dockerUser  = "DOCKER-USER"
	dockerOurs  = "MINICTL"
)

// syncDockerChain makes docker's chains, if present, accept these bridges' packets. A failure is only logged, because
// Blocks reports whatever still drops them.
func (f *Firewall) syncDockerChain(bridges map[string]Bridge) {
	if err := f.kernel.passDocker(slices.Sorted(maps.Keys(bridges))); err != nil {
		f.log.Warn("docker's rules may drop the packets of containers", "err", err)
	}
}

// passDocker updates our chain in each IP family that has a DOCKER-USER chain.
func (k *kernel) passDocker(bridges []string) error {
	c, err := k.dial()
	if err != nil {
		return err
	}

	for _, family := range []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6} {
		all, err := c.ListChainsOfTableFamily(family)
		if err != nil {
			return fmt.Errorf("list chains: %w", closeAfter(err, k))
		}

		find := func(name string) *nftables.Chain {
			i := slices.IndexFunc(all, func(ch *nftables.Chain) bool { return ch.Table.Name == dockerTable && ch.Name == name })
			if i < 0 {
				return nil
			}
			return all[i]
		}
		user, ours := find(dockerUser), find(dockerOurs)
		nothingToDo := ours == nil && len(bridges) == 0
		if user == nil || nothingToDo {
			continue
		}

		if err := passChain(c, user, ours, bridges); err != nil {
			return fmt.Errorf("let containers' packets pass by %s: %w", dockerUser, closeAfter(err, k))
		}
	}
	return nil
}

// passChain creates or corrects our chain in docker's table. Without bridges it removes the chain. user is DOCKER-USER,
// and ours is nil if our chain does not exist yet.
func passChain(c *nftables.Conn, user, ours *nftables.Chain, bridges []string) error {
	others, err := foreignBridges(bridges)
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
		if err != nil || (len(rules) == 1 && sameRules(want, have)) { // the jump and the chain are already correct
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

	// Insert rather than append: DOCKER-USER may end in a return.
	c.InsertRule(&nftables.Rule{Table: user.Table, Chain: user, Exprs: jump(dockerOurs)})
	return c.Flush()
}

// passRules returns our chain's rules. They use only expressions that iptables can parse, because docker manages the
// table with iptables. The order matters: a packet from our bridges to one of the other bridges must return to docker's
// rules before the last rules can accept it.
func passRules(bridges, others []string) [][]expr.Any {
	var out [][]expr.Any
	for _, name := range bridges {
		out = append(out, rule(ifaceIs(expr.MetaKeyOIFNAME, name), accept()))
	}
	for _, name := range others {
		out = append(out, rule(ifaceIs(expr.MetaKeyOIFNAME, name), verdict(expr.VerdictReturn)))
	}
	for _, name := range bridges {
		out = append(out, rule(ifaceIs(expr.MetaKeyIIFNAME, name), accept()))
	}
	return out
}

func jumpsTo(r *nftables.Rule, chain string) bool {
	return slices.ContainsFunc(r.Exprs, func(e expr.Any) bool {
		v, ok := e.(*expr.Verdict)
		return ok && v.Kind == expr.VerdictJump && v.Chain == chain
	})
}

// foreignBridges returns the host's bridges that are neither ours nor the interface of a default route. This finds
// docker's bridges under any name.
func foreignBridges(ours []string) ([]string, error) {
	uplinkNames, err := uplinks()
	if err != nil {
		return nil, err
	}

	links, err := nl.LinksHere()
	if err != nil {
		return nil, err
	}

	var out []string
	for _, l := range links {
		if l.Kind == "bridge" && !slices.Contains(ours, l.Name) && !slices.Contains(uplinkNames[:], l.Name) {
			out = append(out, l.Name)
		}
	}

	slices.Sort(out)
	return out, nil
}
