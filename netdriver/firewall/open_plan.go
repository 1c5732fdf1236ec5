package firewall

import "slices"

// This file decides where the chains of the host's own firewall, called foreign here, jump to our chain of accept
// rules. The jump belongs just before the default denial: the rules or the policy that drop all remaining packets.

// ruleKind is what a foreign rule means for the position of our jump.
type ruleKind int

const (
	specificRule     ruleKind = iota // it accepts, or it denies only certain addresses or ports
	logRule                          // it only logs or counts
	denyProtocolRule                 // it denies all of TCP, or all of UDP
	denyAllRule                      // it denies a new connection from any client to any port
	ourJump
)

type foreignRule struct {
	kind   ruleKind
	target string // the chain that it jumps to, if any
}

type foreignChain struct {
	rules       []foreignRule
	hooked      bool // a base chain of the hook that is being planned
	policyDrops bool
}

// jumpPlan is a change of a foreign chain. Its indexes are those of the rules before the change.
type jumpPlan struct {
	needed bool  // the chain has our jump afterwards
	remove []int // ascending
	insert bool
	before int // the index to insert at; len(rules) appends
}

// planJumps plans the jumps to one of our chains, for all chains of a table. If o is not wanted, all our jumps are
// removed. needed is false if no jump remains.
//
// If the default denial is in a subchain, the jump goes there, after that chain's specific rules. A subchain with
// several callers gets no jump: rules that ban specific clients may lead there too.
func planJumps(chains map[string]foreignChain, o opening) (plans map[string]jumpPlan, needed bool) {
	callers := map[string]int{}
	var toOpen []string
	plans = map[string]jumpPlan{}
	for name, chain := range chains {
		for _, r := range chain.rules {
			callers[r.target]++
		}
		if o.wanted() && chain.hooked {
			toOpen = append(toOpen, name)
		}
		plans[name] = moveJump(chain.rules, nowhere) // remove our jumps, unless the next loop plans otherwise
	}

	for i := 0; i < len(toOpen); i++ { // toOpen grows as subchains are found
		name := toOpen[i]
		rules := slices.Clone(chains[name].rules)
		for j, r := range rules {
			if r.target == dockerUser && o.appliesDockerUser {
				rules[j].kind = specificRule // even a general denial there is meant for published ports
				continue
			}

			denies := r.kind == denyAllRule || r.kind == denyProtocolRule
			_, isChain := chains[r.target]
			if denies && isChain && callers[r.target] == 1 && !slices.Contains(toOpen, r.target) {
				toOpen = append(toOpen, r.target)
				rules[j].kind = specificRule // the subchain gets the jump, so this rule needs none before it
			}
		}
		plans[name] = moveJump(rules, defaultDenial(rules, chains[name].policyDrops))
		needed = needed || plans[name].needed
	}
	return plans, needed
}

const nowhere = -1

// defaultDenial returns the index at which a chain begins to log and deny all that is left, or nowhere. The administrator's specific
// rules, such as fail2ban's bans, come before that index, and so keep their effect.
func defaultDenial(rules []foreignRule, policyDrops bool) int {
	at := slices.IndexFunc(rules, func(r foreignRule) bool { return r.kind == denyAllRule })
	denies := at >= 0 || policyDrops
	if at < 0 {
		at = len(rules)
	}
	for at > 0 && rules[at-1].kind != specificRule {
		at--
		denies = denies || rules[at].kind == denyProtocolRule
	}

	if !denies {
		return nowhere
	}
	return at
}

// moveJump leaves a chain with one jump of ours at an index, or with none.
func moveJump(rules []foreignRule, at int) jumpPlan {
	p := jumpPlan{needed: at != nowhere, insert: at != nowhere, before: at}
	for i, r := range rules {
		switch {
		case r.kind != ourJump:
		case i == at:
			p.insert = false
		default:
			p.remove = append(p.remove, i)
		}
	}
	return p
}
