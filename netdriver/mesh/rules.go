package mesh

import (
	"slices"

	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// A neighbour is another host of the routing mesh. The firewall marks the packets of the connections that a neighbour
// forwards here. The policy routing rules (ip-rule(8)) in this file select that neighbour's routing table by the mark,
// so that replies return through the neighbour. The table's ID equals the connection's mark.

const (
	// usualPriority is the priority of the neighbours' routing rules, unless another program's rules come earlier.
	usualPriority = 4789
	// priorityAmong ignores rules below reservedPriority. That leaves room for rules that are added without a priority.
	reservedPriority = 16
)

// priorityAmong returns the priority that puts the mesh's rules ahead of other programs'. No fixed number can: wg-quick gives
// its rules none, so the kernel puts them before the first that exists.
func priorityAmong(rules []nl.Rule) int {
	priority := usualPriority
	for _, r := range rules {
		if foreign(r) && r.Priority >= reservedPriority {
			priority = min(priority, r.Priority-1)
		}
	}
	return priority
}

// rules returns the routing rules. The rules that select a neighbour's table by packet mark get the given priority. The
// other rules come just before them.
func (p plan) rules(priority int) []nl.Rule {
	var first, neighbours []nl.Rule
	for _, route := range p.routes {
		if route.Table == 0 { // the main table
			continue
		}

		six, mark := route.Via.Is6(), firewall.PacketMark(route.Table)
		neighbours = append(neighbours, nl.Rule{Six: six, Priority: priority, Mark: mark, Mask: ^uint32(0), Table: route.Table})

		// Packets from a neighbour are for a container, and so use the main table. The kernel checks the reverse path
		// of replies with the same lookup once a VPN has set src_valid_mark.
		arriving := nl.Rule{Six: six, Priority: priority - 1, Input: p.mesh.Interface, Mark: firewall.MeshPacketMarks, Mask: firewall.MeshMask}
		if !slices.Contains(first, arriving) {
			first = append(first, arriving)
		}
	}

	// Connections that this host forwards have destinations in TransitRange, and must use the main table. With an exit
	// node, Tailscale's rules would capture them, like everything outside the subnets of the host's interfaces.
	first = append(first, nl.Rule{Priority: priority - 1, To: TransitRange})
	return append(first, neighbours...)
}

// foreign reports whether a rule is another program's. A neighbour's rule is recognized by its table, because earlier
// versions of minictl used other packet marks, but the same tables.
func foreign(r nl.Rule) bool {
	if r.Table != 0 {
		return r.Table&firewall.MeshMask != firewall.MeshMarks
	}
	return r.To != TransitRange && (r.Mark != firewall.MeshPacketMarks || r.Mask != firewall.MeshMask)
}

// damage returns how many rules are missing or superfluous. A rule that differs only in its priority is neither.
func damage(want, have []nl.Rule) int {
	anywhere := func(rules []nl.Rule) (out []nl.Rule) {
		for _, r := range rules {
			r.Priority = 0
			out = append(out, r)
		}
		return out
	}

	missing, extra := diff(anywhere(want), anywhere(have))
	return len(missing) + len(extra)
}
