package firewall

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// LegacyClosures is Closures for iptables-legacy, whose rules are not evaluated. If INPUT denies by default, each port may be closed
// that no plain rule accepts.
func LegacyClosures(ports []Published) (closures []Closure, err error) {
	uplinkNames, err := uplinks()
	if err != nil {
		return nil, err
	}

	for _, program := range legacyPrograms() {
		listing, err := runIptables(program, "", "--list-rules")
		if err != nil {
			return nil, err
		}
		family := strings.TrimSuffix(filepath.Base(program), "tables-legacy")
		closures = append(closures, parseLegacy(listing).closures(family, ports, uplinkNames)...)
	}
	return closures, nil
}

func (t legacyTable) closures(family string, ports []Published, uplinkNames [2]string) (closures []Closure) {
	deniesByDefault := t.policies["INPUT"] == "DROP" || t.denies("INPUT", uplinkNames, map[string]bool{})
	for _, port := range ports {
		isOtherFamily := port.Addr.IsValid() && port.Addr.Unmap().Is6() != (family == "ip6")
		if isOtherFamily || port.Addr.IsLoopback() {
			continue
		}

		match := fmt.Sprintf("-p %[1]s -m %[1]s --dport %d -j ", port.Proto, port.Number)
		isDenied := t.hasInputRule("INPUT", func(rule string) bool {
			return strings.Contains(rule, match+"DROP") || strings.Contains(rule, match+"REJECT")
		})
		isAccepted := t.hasInputRule("INPUT", func(rule string) bool { return rule == match+"ACCEPT" })
		if isDenied || (deniesByDefault && !isAccepted) {
			closures = append(closures, Closure{
				Port: port, Extent: MayBeClosed, Owner: t.owner(), Family: family, Table: "filter", Chain: "INPUT", ByName: isDenied,
			})
		}
	}
	return closures
}

// hasInputRule reports whether a chain, or one that it leads to, has such a rule. The kernel allows no loop of chains.
func (t legacyTable) hasInputRule(chain string, isSuch func(rule string) bool) bool {
	return slices.ContainsFunc(t.rules[chain], func(rule string) bool {
		words := strings.Fields(rule)
		isJump := len(words) >= 2 && (words[len(words)-2] == "-j" || words[len(words)-2] == "-g")
		return isSuch(rule) || (isJump && t.hasInputRule(words[len(words)-1], isSuch))
	})
}

// owner guesses which program manages the table.
func (t legacyTable) owner() string {
	has := func(chain string) bool { return len(t.rules[chain]) > 0 }
	switch {
	case has("ufw-before-input") || has("ufw6-before-input"):
		return "ufw"
	case has("INPUT_ZONES"):
		return "firewalld"
	}
	return "iptables"
}
