package summary

import (
	"fmt"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// relays returns the members through which those that only dial out talk to each other: those that are up, or those that are down.
func (v View) relays(alive bool) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(v.Members), func(m cluster.Member) bool { return !m.Relays() || m.Alive() != alive })
}

// relayed returns those on a list to which this host has no link of its own, unless they are on its LAN.
func (v View) relayed(list []cluster.Member) []cluster.Member {
	return slices.DeleteFunc(slices.Clone(list), func(m cluster.Member) bool { return !v.Self.DialOut || !m.DialOut })
}

// ifRelaysDie is for voters of which spare may die by their number, but which need a relay to hear each other.
func (v View) ifRelaysDie(spare int) []string {
	relays := v.relays(true)
	who := strings.Join(Names(relays), ", ")
	const apart = "the other managers only dial out, and cannot choose a leader unless they share a LAN"

	if len(relays) > 1 {
		return []string{fmt.Sprintf("If %d of them fail, or all of %s, %s: %s.", spare+1, who, withoutLeader, apart)}
	}
	return []string{fmt.Sprintf("If %s fails, %s: %s.", who, withoutLeader, apart)}
}

// relayWords name a relay that has no substitute.
func (v View) relayWords() (out []string) {
	for _, m := range v.relays(true) {
		cut := node.CutIfDead(v.Members, m.ID)
		if len(cut.Hosts) == 0 {
			continue
		}

		lost := "they and their containers lose each other"
		switch {
		case len(cluster.Hosts(v.relays(true))) > 1:
			lost = "their containers lose each other, whose packets only the three oldest managers that can be dialled relay"
		case !cut.Control:
			lost = "their containers lose each other, whose packets no witness relays"
		}

		remedy := "Join or promote a second manager that can be dialled"
		if down := slices.DeleteFunc(node.PacketRelays(v.Members), cluster.Member.Alive); len(down) > 0 {
			remedy = "Bring " + strings.Join(Names(down), " or ") + " back"
		}

		out = append(out, fmt.Sprintf("%s is a single point of failure: %s only dial out, and talk through it unless they share a LAN. "+
			"If it dies, %s. %s.", m.Name, strings.Join(cut.Hosts, ", "), lost, remedy))
	}
	return out
}

// whereToLook names the links on which this host should hear some members.
func (v View) whereToLook(to []cluster.Member) string {
	far, relays := v.relayed(to), v.relays(true)
	switch who := strings.Join(Names(far), ", "); {
	case len(far) == 0:
		return "look at the link between this host and " + strings.Join(Names(to), ", ")
	case len(relays) == 0:
		return fmt.Sprintf("bring back a manager that can be dialled: this host and %s only dial out, and talk through one", who)
	default:
		return fmt.Sprintf("look at the links from this host and from %s to %s, through which they talk",
			who, strings.Join(Names(relays), ", "))
	}
}

// mayBeUp warns that silent members may only lack a relay. It is part of a sentence, or empty.
func (v View) mayBeUp(down []cluster.Member) string {
	far := v.relayed(down)
	if len(far) == 0 || len(v.relays(true)) > 0 {
		return ""
	}
	return fmt.Sprintf("; %s may be up, but this host hears %s only through a manager that can be dialled",
		strings.Join(Names(far), ", "), plural.Choose(far, "it", "them"))
}
