package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// openPorts returns the command that opens the refused ports in the firewall that refuses them, and the command that
// undoes it. It opens all of them at once, because otherwise the next port would be the next finding.
func openPorts(refusals []Refusal) (cure, undo string) {
	refusals = slices.Clone(refusals)
	slices.SortStableFunc(refusals, func(a, b Refusal) int {
		return cmp.Or(
			strings.Compare(a.Firewall, b.Firewall), strings.Compare(a.Chain, b.Chain),
			cmp.Compare(a.Port.Number, b.Port.Number), strings.Compare(a.Port.Proto, b.Port.Proto))
	})

	var do, back []string
	add := func(cure, undo string) {
		if !slices.Contains(do, cure) { // IPv4 and IPv6 rules can need the same command
			do, back = append(do, cure), append(back, undo)
		}
	}

	var permanent []string // firewalld's ports
	for _, r := range refusals {
		dport := fmt.Sprintf("-p %s --dport %d -j ACCEPT", r.Port.Proto, r.Port.Number)
		switch r.Firewall {
		case "ufw":
			direction := ""
			if r.Out {
				direction = "out "
			}
			rule := fmt.Sprintf("allow %s%d/%s", direction, r.Port.Number, r.Port.Proto)
			add("ufw "+rule, "ufw delete "+rule)
		case "firewalld":
			port := fmt.Sprintf("-port=%d/%s", r.Port.Number, r.Port.Proto)
			if !slices.Contains(permanent, port) {
				permanent = append(permanent, port)
			}
		case "nft":
			chain, rule := fmt.Sprintf("%s %s %s", r.Family, r.Table, r.Chain), fmt.Sprintf("%s dport %d accept", r.Port.Proto, r.Port.Number)
			add("nft insert rule "+chain+" "+rule, deleteRule(chain, rule))
		default:
			tables := "iptables"
			if r.Family == "ip6" {
				tables = "ip6tables"
			}
			add(fmt.Sprintf("%s -I %s %s", tables, r.Chain, dport), fmt.Sprintf("%s -D %s %s", tables, r.Chain, dport))
		}
	}

	if len(permanent) > 0 {
		const end = " && firewall-cmd --reload"
		add("firewall-cmd --permanent --add"+strings.Join(permanent, " --add")+end,
			"firewall-cmd --permanent --remove"+strings.Join(permanent, " --remove")+end)
	}
	return strings.Join(do, " && "), strings.Join(back, " && ")
}

// deleteRule returns the command that deletes the first rule of a chain that nft lists as rule.
func deleteRule(chain, rule string) string {
	return fmt.Sprintf(`nft delete rule %s handle $(nft -a list chain %[1]s | sed -n 's/.*%s # handle //p' | head -n 1)`, chain, rule)
}

// disableFeatures returns the commands that turn features of a network card off and on again.
func disableFeatures(device string, features ...string) (cure, undo string) {
	set := func(state string) string {
		return "ethtool -K " + device + " " + strings.Join(features, " "+state+" ") + " " + state
	}
	return set("off"), set("on")
}
