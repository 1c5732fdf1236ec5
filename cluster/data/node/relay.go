package node

import (
	"cmp"
	"slices"
)

// Relays reports whether n forwards control traffic between dial-out members, which accept no connections. Workers
// never relay, because they are not trusted to deliver the traffic.
func (n Node) Relays() bool { return n.ID != "" && !n.IsWorker() && !n.DialOut }

// MaxPacketRelays is how many relays the WireGuard tunnel between the hosts has addresses for.
const MaxPacketRelays = 3

// PacketRelays returns the relays that also forward containers' packets, the oldest first. That excludes witnesses,
// which only vote and have no tunnel. A relay that is down stays in the list, because all hosts must agree on the list.
func PacketRelays(members []Member) []Member {
	relays := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !m.Relays() || m.Witness })
	slices.SortFunc(relays, func(a, b Member) int { return cmp.Or(a.Joined.Compare(b.Joined), cmp.Compare(a.ID, b.ID)) })
	return relays[:min(len(relays), MaxPacketRelays)]
}

// Cut describes the connectivity that is lost with a relay. It may overstate the loss: hosts on one LAN need no relay,
// but node records do not show which hosts share a LAN.
type Cut struct {
	Hosts   []string // the sorted names of the hosts that can no longer reach each other, if any
	Control bool     // false if only their containers are cut off, because a relay of control traffic remains
}

// CutWithout returns the Cut if a member leaves or is demoted. The next oldest relay replaces the member, and only live
// relays count.
func CutWithout(members []Member, id ID) Cut {
	return cut(members, id, PacketRelays(slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.ID == id })))
}

// CutIfDead returns the Cut if a member dies, and so stays in the list of PacketRelays.
func CutIfDead(members []Member, id ID) Cut { return cut(members, id, PacketRelays(members)) }

// cut returns the Cut for the loss of the member id. after is the list of PacketRelays after the loss.
func cut(members []Member, id ID, after []Member) Cut {
	// carried says that the lost member has relayed containers' packets, and packets that a live relay for them
	// remains.
	carried := slices.ContainsFunc(PacketRelays(members), func(m Member) bool { return m.ID == id })
	packets := slices.ContainsFunc(after, func(m Member) bool { return m.ID != id && m.Alive() })

	var gone Node
	var all, hosts []string // all dial-out members, and those of them that run containers
	control := false        // a live relay for control traffic remains
	for _, m := range members {
		switch {
		case m.ID == id:
			gone = m.Node
		case m.Relays() && m.Alive():
			control = true
		case m.DialOut && m.Witness:
			all = append(all, m.Name)
		case m.DialOut:
			all, hosts = append(all, m.Name), append(hosts, m.Name)
		}
	}
	slices.Sort(all)
	slices.Sort(hosts)

	switch {
	case gone.Relays() && !control && len(all) > 1:
		return Cut{Hosts: all, Control: true}
	case carried && !packets && len(hosts) > 1:
		return Cut{Hosts: hosts}
	}
	return Cut{}
}
