// Package firewalled words the published ports that hosts' own firewalls close, and the commands that open them.
package firewalled

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Merge sorts the ports, drops repetitions, and joins neighbours into ranges.
func Merge(ports []api.FirewalledPort) (merged []api.FirewalledPort) {
	withoutNumbers := func(p api.FirewalledPort) api.FirewalledPort {
		p.First, p.Last = 0, 0
		return p
	}
	ports = slices.Clone(ports)
	slices.SortStableFunc(ports, func(a, b api.FirewalledPort) int {
		return cmp.Or(cmp.Compare(a.Host, b.Host), cmp.Compare(a.Publisher, b.Publisher), cmp.Compare(a.Protocol, b.Protocol),
			cmp.Compare(a.Family, b.Family), cmp.Compare(a.Table, b.Table), cmp.Compare(a.Chain, b.Chain), a.Address.Compare(b.Address),
			cmp.Compare(a.First, b.First))
	})

	for _, p := range ports {
		if len(merged) > 0 {
			previous := &merged[len(merged)-1]
			if withoutNumbers(*previous) == withoutNumbers(p) && int(p.First) <= int(previous.Last)+1 {
				previous.Last = max(previous.Last, p.Last)
				continue
			}
		}
		merged = append(merged, p)
	}
	return merged
}

// numbers returns a port, or a range with the separator that a program wants.
func numbers(p api.FirewalledPort, separator string) string {
	if p.Last > p.First {
		return fmt.Sprint(p.First, separator, p.Last)
	}
	return strconv.Itoa(int(p.First))
}

// Name returns, for instance, "8080/tcp of web".
func Name(p api.FirewalledPort) string {
	return fmt.Sprintf("%s/%s of %s", numbers(p, "-"), p.Protocol, p.Publisher)
}

// IsStored reports whether the firewall itself keeps the rule that Command adds, through a reload and a reboot.
func IsStored(p api.FirewalledPort) bool {
	return p.Firewall == "firewalld" || (p.Firewall == "ufw" && p.Protocol != "sctp") // ufw's commands do not know SCTP
}

// Command returns the line that opens the ports of one host to all sources.
func Command(ports []api.FirewalledPort) string {
	var commands []string
	for _, p := range ports {
		commands = appendNew(commands, commandFor(p))
	}
	return strings.Join(commands, " && ")
}

func commandFor(p api.FirewalledPort) string {
	switch {
	case p.Firewall == "firewalld":
		// Adding the port twice spares a reload, which would also discard other programs' rules.
		return fmt.Sprintf("firewall-cmd %s && firewall-cmd --permanent %[1]s", firewalldOption(p))
	case p.Firewall == "nft":
		return fmt.Sprintf("nft insert rule %s %s %s %s dport %s accept", p.Family, p.Table, p.Chain, p.Protocol, numbers(p, "-"))
	case IsStored(p) && p.ByName:
		return "ufw prepend allow " + ufwRule(p)
	case IsStored(p):
		return "ufw allow " + ufwRule(p)
	}
	return fmt.Sprintf("%stables -I %s -p %s --dport %s -j ACCEPT", p.Family, p.Chain, p.Protocol, numbers(p, ":"))
}

// destination returns the prefix of a port's address. A rule without it would also open the port on the host's other addresses, where
// another program may listen, or the daemon's relay, which no rule for forwarded packets restricts.
func destination(p api.FirewalledPort) netip.Prefix {
	if p.Address.IsUnspecified() {
		return netip.PrefixFrom(p.Address, 0)
	}
	return netip.PrefixFrom(p.Address, p.Address.BitLen())
}

func ufwRule(p api.FirewalledPort) string {
	if !p.Address.IsValid() {
		return numbers(p, ":") + "/" + p.Protocol
	}
	return fmt.Sprintf("proto %s to %s port %s", p.Protocol, destination(p), numbers(p, ":"))
}

func firewalldOption(p api.FirewalledPort) string {
	if !p.Address.IsValid() {
		return fmt.Sprintf("--add-port=%s/%s", numbers(p, "-"), p.Protocol)
	}

	match := "family=ipv4"
	if p.Address.Is6() {
		match = "family=ipv6"
	}
	if !p.Address.IsUnspecified() {
		match += " destination address=" + p.Address.String()
	}
	return fmt.Sprintf("--add-rich-rule='rule %s port port=%s protocol=%s accept'", match, numbers(p, "-"), p.Protocol)
}

func appendNew(list []string, item string) []string {
	if slices.Contains(list, item) {
		return list
	}
	return append(list, item)
}

// Group is the hosts on which one command opens the same ports.
type Group struct {
	Hosts   []string
	Ports   string // such as "8080/tcp of web, 53/udp of dns"
	Command string
	Note    string // a sentence on what the command does not do, or ""
}

// Groups sums up the ports of many hosts. ports must come from Merge.
func Groups(ports []api.FirewalledPort) (groups []Group) {
	for len(ports) > 0 {
		host := ports[0].Host
		count := slices.IndexFunc(ports, func(p api.FirewalledPort) bool { return p.Host != host })
		if count < 0 {
			count = len(ports)
		}
		group := groupOf(ports[:count])
		ports = ports[count:]

		i := slices.IndexFunc(groups, func(g Group) bool { return g.Ports == group.Ports && g.Command == group.Command })
		if i < 0 {
			i = len(groups)
			groups = append(groups, group)
		}
		groups[i].Hosts = append(groups[i].Hosts, cmp.Or(host, "this host"))
	}
	return groups
}

func groupOf(ofHost []api.FirewalledPort) Group {
	group := Group{Command: Command(ofHost)}
	var names []string
	for _, p := range ofHost {
		names = appendNew(names, Name(p))
		switch {
		case !IsStored(p):
			group.Note = "That lasts until a reboot, so also add the rule to the files of the firewall."
		case p.Firewall == "firewalld" && p.ByName:
			group.Note = "Also remove the rich rule that denies the port."
		}
	}
	group.Ports = strings.Join(names, ", ")
	return group
}

// Warnings says of ports that are closed to all how to open them.
func Warnings(ports []api.FirewalledPort) (warnings []string) {
	for _, g := range Groups(ports) {
		text := fmt.Sprintf("other machines cannot reach %s, because of the firewall of %s. To allow it, run there as root:\n    %s\n%s",
			g.Ports, strings.Join(g.Hosts, ", "), g.Command, g.Note)
		warnings = append(warnings, strings.TrimSpace(text))
	}
	return warnings
}

// Lines is Warnings for an HTTP header, which has no line breaks.
func Lines(ports []api.FirewalledPort) (warnings []string) {
	for _, g := range Groups(ports) {
		text := fmt.Sprintf("other machines cannot reach %s, because of the host's firewall. To allow it, run there as root: %s",
			g.Ports, g.Command)
		if g.Note != "" {
			text += " # " + g.Note
		}
		warnings = append(warnings, text)
	}
	return warnings
}

// Closing describes ports that are about to obey their hosts' firewalls, a line for each.
func Closing(ports []api.FirewalledPort) (lines []string) {
	for _, p := range ports {
		var text string
		switch p.Extent {
		case api.PortClosed:
			text = fmt.Sprintf("%s will close %s", p.Firewall, Name(p))
		case api.PortRestricted:
			text = fmt.Sprintf("%s will close %s to some sources", p.Firewall, Name(p))
		default:
			text = fmt.Sprintf("%s may close %s: its rules cannot be evaluated", p.Firewall, Name(p))
		}
		if p.Host != "" {
			text = "On " + p.Host + ", " + text
		}
		lines = appendNew(lines, text)
	}
	return lines
}

// maxKeptRange bounds a range of ports that the daemon keeps open, since each port takes an entry in its settings and a rule.
const maxKeptRange = 100

// CheckOpening returns an error if one of the ports cannot be opened for the user, in a way that lasts.
func CheckOpening(ports []api.FirewalledPort) error {
	var reasons []string
	for _, p := range ports {
		where := cmp.Or(p.Host, "this host")
		switch {
		case p.ByName:
			reasons = appendNew(reasons, fmt.Sprintf("a rule of %s on %s denies %s by its number: change that rule", p.Firewall, where, Name(p)))
		case !IsStored(p) && (p.Protocol == "sctp" || p.Last-p.First >= maxKeptRange):
			reasons = appendNew(reasons, fmt.Sprintf("%s needs a rule in the firewall's own files on %s, like: %s", Name(p), where, commandFor(p)))
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return errors.New("nothing was changed, because minictl cannot open all of these ports:\n  - " + strings.Join(reasons, "\n  - ") +
		"\nOr open the ports that you want by hand, and repeat this command with --open-firewall=false")
}

// Opening describes how the ports of one host are opened for the user.
func Opening(ports []api.FirewalledPort) (steps []string) {
	stored, kept := Split(ports)
	if len(stored) > 0 {
		steps = append(steps, Command(stored))
	}
	if len(kept) > 0 {
		steps = append(steps, fmt.Sprintf(`add %s to "open-firewall" in daemon.json, so that the daemon admits that and containers' traffic`,
			strings.Join(kept, ", ")))
	}
	return steps
}

// Split returns the ports that Command opens for good, and the others as entries of the daemon's setting open-firewall.
func Split(ports []api.FirewalledPort) (stored []api.FirewalledPort, kept []string) {
	for _, p := range ports {
		if IsStored(p) {
			stored = append(stored, p)
			continue
		}
		for number := int(p.First); number <= min(int(p.Last), int(p.First)+maxKeptRange); number++ {
			kept = appendNew(kept, fmt.Sprintf("%d/%s", number, p.Protocol))
		}
	}
	return stored, kept
}
