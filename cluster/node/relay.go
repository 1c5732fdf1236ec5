package node

import "slices"

// Relays reports whether n carries control traffic between the members that only dial out. A worker could drop it at will. Unless
// n is a witness, it carries their containers' packets too.
func (n Node) Relays() bool { return n.ID != "" && !n.IsWorker() && !n.DialOut }

// Cut is what is lost with a relay. The records do not tell which hosts share a LAN, and so need none.
type Cut struct {
	Hosts   []string // the sorted names of those that lose each other; empty if nothing is lost
	Control bool     // false if only their containers do, because a witness remains
}

// CutWithout returns what is lost if a member stops relaying, and only the live ones go on.
func CutWithout(members []Member, id ID) Cut {
	var gone Node
	var all, hosts []string
	control, packets := false, false
	for _, m := range members {
		switch {
		case m.ID == id:
			gone = m.Node
		case m.Relays() && m.Alive:
			control, packets = true, packets || !m.Witness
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
	case gone.Relays() && !gone.Witness && !packets && len(hosts) > 1:
		return Cut{Hosts: hosts}
	}
	return Cut{}
}
