package firewall

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"

	"github.com/minictl/minictl/netdriver/nl"
)

// Block is a chain of somebody else's that drops the packets of a bridge of ours, or other hosts' tunnels.
type Block struct {
	Family string // ip, ip6 or inet, as nft says it
	Table  string
	Chain  string
	Bridge string // empty: it is about the port
	Port   uint16 // UDP, of the tunnels
	Owner  string // whose way it is to let packets through: firewalld, ufw, docker, iptables or nft
}

// String says what follows from it and what helps.
func (b Block) String() string { return b.Cause() + "; type: " + b.Help() }

// Cause says what follows from it.
func (b Block) Cause() string {
	if b.Port != 0 {
		return fmt.Sprintf("packets of other hosts' containers are dropped by the chain %s of table %s %s, which lets UDP port %d in from no member: "+
			"containers of two hosts do not reach each other", b.Chain, b.Family, b.Table, b.Port)
	}
	return fmt.Sprintf("packets from and to %s are dropped by the chain %s of table %s %s: its containers' published ports and their way "+
		"outside do not work%s", b.Bridge, b.Chain, b.Family, b.Table, map[string]string{"ip6": " by IPv6"}[b.Family])
}

// Help is what to type, to the program whose rules they are. Our own table cannot help: a packet has to be let through by
// every table. Docker leaves the chain DOCKER-USER to its users, for rules like these.
func (b Block) Help() string {
	chain, tables := b.Chain, "iptables"
	if b.Family == "ip6" {
		tables = "ip6tables"
	}
	if b.Port != 0 {
		return b.helpPort(tables)
	}

	switch b.Owner {
	case "firewalld":
		return fmt.Sprintf("firewall-cmd --permanent --zone=trusted --add-interface=%s && firewall-cmd --reload", b.Bridge)
	case "ufw":
		return fmt.Sprintf("ufw route allow in on %[1]s && ufw route allow out on %[1]s", b.Bridge)
	case "nft":
		rule := fmt.Sprintf("nft insert rule %s %s %s", b.Family, b.Table, b.Chain)
		return fmt.Sprintf("%[1]s iifname %[2]s accept && %[1]s oifname %[2]s accept", rule, b.Bridge)
	case "docker":
		chain = dockerUser
	}
	return fmt.Sprintf("%[1]s -I %[3]s -i %[2]s -j ACCEPT && %[1]s -I %[3]s -o %[2]s -j ACCEPT", tables, b.Bridge, chain)
}

// helpPort opens the port to everybody: our own rules let members in alone.
func (b Block) helpPort(tables string) string {
	switch b.Owner {
	case "firewalld":
		return fmt.Sprintf("firewall-cmd --permanent --add-port=%d/udp && firewall-cmd --reload", b.Port)
	case "ufw":
		return fmt.Sprintf("ufw allow %d/udp", b.Port)
	case "nft":
		return fmt.Sprintf("nft insert rule %s %s %s udp dport %d accept", b.Family, b.Table, b.Chain, b.Port)
	}
	return fmt.Sprintf("%s -I %s -p udp --dport %d -j ACCEPT", tables, b.Chain, b.Port)
}

// judged is a family of tables.
type judged struct {
	name      string
	family    nftables.TableFamily
	four, six bool
}

// judging are the families whose tables judge what is forwarded, and the packets they see.
var judging = []judged{
	{"ip", nftables.TableFamilyIPv4, true, false},
	{"ip6", nftables.TableFamilyIPv6, false, true},
	{"inet", nftables.TableFamilyINet, true, true},
}

// eachJudge calls ask with every table of others that judges packets, and the names of this host's uplinks.
func (f *Firewall) eachJudge(ask func(j *judge, fam judged, wires [2]string) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	wires, err := uplinks()
	if err != nil {
		return err
	}
	c, err := f.kernel.dial()
	if err != nil {
		return err
	}

	for _, fam := range judging {
		all, err := judges(c, fam.family)
		if err != nil {
			return joinClose(err, &f.kernel)
		}
		for _, j := range all {
			if err := ask(j, fam, wires); err != nil {
				return joinClose(err, &f.kernel)
			}
		}
	}
	return nil
}

// Blocks finds what drops the packets of this host's bridges, on their way outside and to published ports, and those of
// members' tunnels. Rules that were made by the old iptables, not the one over nftables, are not seen.
func (f *Firewall) Blocks(context.Context) ([]Block, error) {
	var out []Block
	err := f.eachJudge(func(j *judge, fam judged, wires [2]string) error {
		for _, q := range f.questions(wires) {
			q.packets = slices.DeleteFunc(q.packets, func(p packet) bool { return p.six && !fam.six || !p.six && !fam.four })
			chain, err := j.blocks(q)
			if err != nil {
				return err
			}
			if chain == "" {
				continue
			}
			found := q.block
			found.Family, found.Table, found.Chain, found.Owner = fam.name, j.table.Name, chain, j.owner(fam.name)
			if !slices.ContainsFunc(out, func(o Block) bool { return o.Help() == found.Help() }) { // ufw's helps both families
				out = append(out, found)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// question is whether packets pass, and what to say of a chain that they do not.
type question struct {
	hook    *nftables.ChainHook
	packets []packet
	block   Block
}

func (f *Firewall) questions(wires [2]string) []question {
	var out []question
	for _, b := range f.wish.sortedBridges() {
		out = append(out, question{nftables.ChainHookForward, packetsOf(b, wires), Block{Bridge: b.Interface}})
	}
	if len(f.wish.guard.members) < 2 {
		return out
	}

	tunnels := question{hook: nftables.ChainHookInput, block: Block{Port: f.wish.guard.port}}
	for _, m := range f.wish.guard.members {
		wire := wires[0]
		if m.Is6() {
			wire = wires[1]
		}
		tunnels.packets = append(tunnels.packets, packet{in: wire, six: m.Is6(), port: f.wish.guard.port, from: m})
	}
	return append(out, tunnels)
}

// uplinks are the interfaces of the default routes, of IPv4 and IPv6; "" for none.
func uplinks() (names [2]string, err error) {
	c, err := nl.Here()
	if err != nil {
		return names, err
	}
	defer c.Close()

	for i, six := range []bool{false, true} {
		index, _, err := c.DefaultRoute(six)
		if err != nil {
			return names, err
		}
		if l, err := c.LinkAt(index); index != 0 && err == nil { // else it has just gone
			names[i] = l.Name
		}
	}
	return names, nil
}

// packetsOf are those that have to pass for a bridge's containers: to the outside, and to a published port. There is none of
// an internal bridge.
func packetsOf(b Bridge, wires [2]string) []packet {
	var out []packet
	for i, six := range []bool{false, true} {
		has := slices.ContainsFunc(b.Subnets, func(p netip.Prefix) bool { return p.Addr().Is6() == six })
		if has && !b.Internal {
			out = append(out, packet{in: b.Interface, out: wires[i], six: six}, packet{in: wires[i], out: b.Interface, six: six, dnat: true})
		}
	}
	return out
}

// blocks gives the first chain at the question's hook that drops its packets; "" is none. One dropped packet of a container is
// enough; of members' tunnels all have to be, since this host's own address is among theirs.
func (j *judge) blocks(q question) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(j.chains)) {
		ch := j.chains[name]
		if ch.Hooknum == nil || *ch.Hooknum != *q.hook || ch.Type != nftables.ChainTypeFilter {
			continue
		}

		dropped := 0
		for _, p := range q.packets {
			ok, err := j.passes(ch, p)
			if err != nil {
				return "", err
			}
			if !ok {
				dropped++
			}
		}

		if dropped > 0 && (q.block.Port == 0 || dropped == len(q.packets)) {
			return name, nil
		}
	}
	return "", nil
}

// owner is whose rules the packets have met in the table.
func (j *judge) owner(family string) string {
	met := func(chain string) bool { _, ok := j.rules[chain]; return ok }
	switch {
	case j.table.Name == "firewalld":
		return "firewalld"
	case met("ufw-user-forward") || met("ufw6-user-forward") || met("ufw-user-input") || met("ufw6-user-input"):
		return "ufw"
	case met(dockerUser):
		return "docker"
	case family != "inet" && j.table.Name == "filter" && slices.ContainsFunc([]string{"FORWARD", "INPUT", "OUTPUT"}, met):
		return "iptables"
	}
	return "nft"
}
