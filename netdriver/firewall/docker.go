package firewall

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver/nl"
)

// Docker drops forwarded packets that it does not know, so its table gets a chain of ours. That chain accepts our bridges'
// packets, which our table filters, and leaves packets for docker's containers to docker.
//
// Administrators restrict published ports in the chain DOCKER-USER. The jump to our chain therefore follows FORWARD's jump to
// DOCKER-USER. Docker moves its own jump to the top at each start, so that order outlasts a restart.
const (
	dockerTable   = "filter"
	dockerForward = "FORWARD"
	dockerUser    = "DOCKER-USER"
	dockerOurs    = "MINICTL"
)

// BypassDockerUser sets whether our bridges' packets bypass the rules in DOCKER-USER. With iptables-nft, the jump to our chain is then
// at the top of DOCKER-USER, and Docker's rules in iptables-legacy are left alone. Call it before Sync.
func (f *Firewall) BypassDockerUser(bypass bool) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.bypassesDockerUser = bypass
}

func isDockersTable(ev *evaluator, fam tableFamily) bool {
	return fam.family != nftables.TableFamilyINet && ev.table.Name == dockerTable && ev.chains[dockerUser] != nil
}

// syncDockerChain makes docker's chains, if present, accept these bridges' packets. A failure is only logged, because
// Blocks reports whatever still drops them. Callers hold mu.
func (f *Firewall) syncDockerChain(bridges map[string]Bridge) {
	names := slices.Sorted(maps.Keys(bridges))
	if err := errors.Join(f.kernel.passDocker(names, f.bypassesDockerUser), passLegacyDocker(names, f.bypassesDockerUser)); err != nil {
		f.log.Warn("docker's rules may drop the packets of containers", "err", err)
	}
}

// passDocker updates our chain in each IP family of iptables-nft that has a DOCKER-USER chain.
func (k *kernel) passDocker(bridges []string, bypass bool) error {
	c, err := k.dial()
	if err != nil {
		return err
	}
	chains, err := k.listChains()
	if err != nil {
		return err
	}

	for _, fam := range tableFamilies {
		for _, ev := range evaluators(c, chains, fam.family) {
			nothingToDo := ev.chains[dockerOurs] == nil && len(bridges) == 0
			if !isDockersTable(ev, fam) || nothingToDo {
				continue
			}
			if err := passTable(ev, bridges, bypass); err != nil {
				return fmt.Errorf("let containers' packets pass docker's table %s %s: %w", fam.name, dockerTable, closeAfter(err, k))
			}
		}
	}
	return nil
}

// passTable creates or corrects our chain in docker's table, and the jump to it, in one transaction. Without bridges it removes both.
func passTable(ev *evaluator, bridges []string, bypass bool) error {
	others, err := foreignBridges(bridges)
	if err != nil {
		return err
	}

	chains := map[string][]foreignRule{}
	for _, name := range []string{dockerForward, dockerUser, dockerOurs} {
		rules, err := ev.rulesOf(name)
		if err != nil {
			return fmt.Errorf("chain %s: %w", name, err)
		}
		for _, r := range rules {
			var classified foreignRule
			switch {
			case jumpsTo(r, dockerOurs):
				classified.kind = ourJump
			case jumpsTo(r, dockerUser):
				classified.target = dockerUser
			}
			chains[name] = append(chains[name], classified)
		}
	}

	needed := len(bridges) > 0
	return writeOpening(ev, dockerOurs, passRules(bridges, others), planDockerJumps(chains, bypass, needed), needed)
}

// planDockerJumps plans the jumps to our chain from FORWARD and DOCKER-USER. If needed is false, it removes them.
func planDockerJumps(chains map[string][]foreignRule, bypass bool, needed bool) map[string]jumpPlan {
	forward, user := chains[dockerForward], chains[dockerUser]
	isOurJump := func(r foreignRule) bool { return r.kind == ourJump }
	dockersJump := nowhere
	for i, r := range forward {
		if r.target == dockerUser {
			dockersJump = i
		}
	}

	inForward, inUser := nowhere, nowhere
	switch {
	case !needed:
	case bypass:
		// Rules that were inserted above our jump stay there.
		inUser = max(slices.IndexFunc(user, isOurJump), 0)
	case dockersJump != nowhere:
		inForward = dockersJump + 1
	default:
		// Docker may be about to insert its jump again. Removing ours meanwhile would interrupt the containers' traffic.
		inForward = slices.IndexFunc(forward, isOurJump)
	}
	return map[string]jumpPlan{dockerForward: moveJump(forward, inForward), dockerUser: moveJump(user, inUser)}
}

// passLegacyDocker is passDocker for iptables-legacy.
func passLegacyDocker(bridges []string, bypass bool) error {
	if bypass {
		bridges = nil
	}

	return changeLegacy(func(listing string) ([]string, error) {
		t := parseLegacy(listing)
		if _, hasDocker := t.rules[dockerUser]; !hasDocker {
			return nil, nil
		}
		others, err := foreignBridges(bridges)
		if err != nil {
			return nil, err
		}

		chains := map[string][]foreignRule{}
		for _, rule := range t.rules[dockerForward] {
			chains[dockerForward] = append(chains[dockerForward], t.classify(rule, dockerOurs, [2]string{}))
		}
		needed := len(bridges) > 0
		jumps := planDockerJumps(chains, bypass, needed)
		return t.commands(dockerOurs, legacyPassRules(bridges, others), jumps, needed), nil
	})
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
