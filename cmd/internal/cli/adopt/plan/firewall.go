package plan

import (
	"cmp"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/netdriver/private"
)

// ForwardedPorts returns the projects' ports with a fixed number that Docker leads past the host's rules for incoming traffic.
func ForwardedPorts(inv *docker.Inventory, projects []string) (ports []api.HostPort) {
	for _, c := range inv.Of(projects...) {
		for target, bindings := range c.Details.HostConfig.PortBindings {
			for _, b := range bindings {
				number, err := strconv.ParseUint(b.HostPort, 10, 16)
				address := b.HostIP
				isProxied := false
				if !hasIPv6(c) { // Docker's proxy serves IPv6 then, and obeys the firewall already
					address = cmp.Or(address, netip.IPv4Unspecified())
					isProxied = address.Unmap().Is6()
				}
				if err == nil && c.Runs && !isProxied {
					ports = append(ports, api.HostPort{Publisher: c.Name, Protocol: string(target.Proto()), Address: address, Number: uint16(number)})
				}
			}
		}
	}
	return ports
}

func hasIPv6(c docker.Container) bool {
	if c.Details.NetworkSettings == nil {
		return false
	}
	for _, endpoint := range c.Details.NetworkSettings.Networks {
		if endpoint != nil && endpoint.GlobalIPv6Address.IsValid() {
			return true
		}
	}
	return false
}

// Rulesets are the host's packet rules, as text.
type Rulesets struct {
	Iptables map[string]string // the output of iptables-save, by the name of the program that edits these rules
	Nftables string            // the output of nft list ruleset
}

// StaleRules returns the administrator's rules that name the projects' bridges, subnets or addresses. minictl's containers have
// others, so such a rule stops denying or allowing their traffic.
func StaleRules(inv *docker.Inventory, projects []string, rules Rulesets) []string {
	var names dockerNames
	for _, c := range inv.Of(projects...) {
		for _, name := range c.Networks() {
			n := inv.Networks[name]
			if n.Driver != "bridge" {
				continue
			}
			names.bridges = append(names.bridges, cmp.Or(n.Options["com.docker.network.bridge.name"], "br-"+n.ID[:min(len(n.ID), 12)]))
			for _, config := range n.IPAM.Config {
				names.subnets = append(names.subnets, config.Subnet)
			}
		}
	}
	return names.rulesIn(rules)
}

// dockerNames are the words by which a rule can single out some of Docker's containers.
type dockerNames struct {
	bridges []string
	subnets []netip.Prefix
}

func (d dockerNames) rulesIn(rules Rulesets) (found []string) {
	listed := map[string]bool{} // the chains of iptables, as "TABLE CHAIN", which nft lists too
	for program, listing := range rules.Iptables {
		var table string
		for line := range strings.Lines(listing) {
			switch words := strings.Fields(line); {
			case len(words) == 0:
			case strings.HasPrefix(words[0], "*"):
				table = words[0][1:]
			case strings.HasPrefix(words[0], ":"):
				listed[table+" "+words[0][1:]] = true
			case words[0] == "-A" && len(words) > 2 && !isGenerated(table, words[1], words[2:]) && d.areIn(words[2:]):
				found = append(found, program+" -t "+table+" "+strings.Join(words, " "))
			}
		}
	}
	slices.SortStableFunc(found, func(a, b string) int { return cmp.Compare(strings.Fields(a)[0], strings.Fields(b)[0]) })

	var family, table, object string // object is a chain, a set or a map
	for line := range strings.Lines(rules.Nftables) {
		words := strings.Fields(line)
		switch {
		case len(words) >= 3 && words[0] == "table":
			family, table = words[1], words[2]
		case len(words) == 3 && words[2] == "{" && slices.Contains([]string{"chain", "set", "map"}, words[0]):
			object = words[1]
		case table == "minictl" || table == "docker-bridges" || (family != "inet" && listed[table+" "+object]):
		case table == "firewalld" && strings.Contains(line, "_docker"): // the zone and the policy that Docker creates
		case table == "firewalld" && strings.Contains(line, "_policy_"): // firewalld repeats each zone's interfaces for its policies
		case d.areIn(words):
			found = append(found, "nft, in "+family+" "+table+" "+object+": "+strings.Join(words, " "))
		}
	}
	return found
}

// isGenerated reports whether Docker or minictl has written a rule of iptables.
func isGenerated(table, chain string, rule []string) bool {
	if (strings.HasPrefix(chain, "DOCKER") && chain != "DOCKER-USER") || strings.HasPrefix(chain, "MINICTL") {
		return true
	}

	// The rule's options, without their addresses, interfaces and ports.
	var options []string
	for i, word := range rule {
		if i == 0 || !slices.Contains([]string{"-i", "-o", "-s", "-d", "-p", "-m", "--dport", "--to-source"}, rule[i-1]) {
			options = append(options, word)
		}
	}
	isWildcard := slices.ContainsFunc(rule, func(word string) bool { return strings.HasSuffix(word, "+") })
	isWithinBridge := len(rule) == 6 && rule[1] == rule[3]

	switch table + " " + chain + " " + strings.Join(options, " ") {
	case "filter FORWARD -i -o -j ACCEPT", "filter FORWARD -i -o -j DROP":
		return isWithinBridge && !isWildcard
	case "filter FORWARD -o -m --ctstate RELATED,ESTABLISHED -j ACCEPT", "filter FORWARD -o -j DOCKER", "filter FORWARD -i ! -o -j ACCEPT",
		"filter FORWARD -i -j ACCEPT",
		"nat POSTROUTING -s ! -o -j MASQUERADE", "nat POSTROUTING -s ! -o -j SNAT --to-source", "nat POSTROUTING -s -d -p -m --dport -j MASQUERADE",
		"nat POSTROUTING -o -m --src-type LOCAL -j MASQUERADE",
		"raw PREROUTING -d ! -i -j DROP", "raw PREROUTING -d ! -i -p -m --dport -j DROP":
		return !isWildcard
	}
	return false
}

// areIn reports whether the words of a rule have one of the names.
func (d dockerNames) areIn(rule []string) bool {
	for _, word := range rule {
		if word == "comment" || word == "--comment" || word == "--log-prefix" {
			// nft and iptables print the interfaces and addresses first.
			return false
		}
		word = strings.Trim(word, `",{}`)
		if d.isBridge(word) || d.isAddress(word) {
			return true
		}
	}
	return false
}

func (d dockerNames) isBridge(word string) bool {
	if prefix, isWildcard := strings.CutSuffix(word, "+"); isWildcard {
		word = prefix + "*"
	}
	return word != "*" && slices.ContainsFunc(d.bridges, func(bridge string) bool {
		matches, _ := path.Match(word, bridge) // a word that is no pattern names no bridge
		return matches
	})
}

func (d dockerNames) isAddress(word string) bool {
	word, _, _ = strings.Cut(word, "-") // the beginning of a range
	prefix, err := netip.ParsePrefix(word)
	if address, addressErr := netip.ParseAddr(word); addressErr == nil {
		prefix, err = address.Prefix(address.BitLen())
	}
	if withPort, portErr := netip.ParseAddrPort(word); portErr == nil { // the target of a translation
		prefix, err = withPort.Addr().Prefix(withPort.Addr().BitLen())
	}
	if err != nil {
		return false
	}

	// A whole private range has minictl's containers too.
	isWholeRange := slices.ContainsFunc(private.Ranges(), func(r netip.Prefix) bool { return prefix.Overlaps(r) && prefix.Bits() <= r.Bits() })
	return !isWholeRange && slices.ContainsFunc(d.subnets, prefix.Overlaps)
}
