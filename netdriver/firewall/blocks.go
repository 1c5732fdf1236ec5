package firewall

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"sync"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Block is another program's chain that drops the traffic of one of our bridges, or tunnel traffic from other hosts.
type Block struct {
	Family string // ip, ip6 or inet, as nft prints it
	Table  string
	Chain  string
	Bridge string // empty if Port is set
	Port   uint16 // the tunnels' UDP port
	Owner  string // the program that manages the chain: firewalld, ufw, docker, iptables or nft

	WireGuard bool // Port is WireGuard's
	Web       bool // Port is instead a TCP port of the reverse proxy that serves the cluster's HTTP routes
}

// String describes the problem and its fix.
func (b Block) String() string { return b.Cause() + "; type: " + b.Help() }

// Cause describes what is dropped and what stops working as a result.
func (b Block) Cause() string {
	if b.Web {
		return fmt.Sprintf("the chain %s of table %s %s does not let TCP port %d in: no client reaches the cluster's routes through this host%s",
			b.Chain, b.Family, b.Table, b.Port, map[string]string{"ip6": " by IPv6"}[b.Family])
	}
	if b.WireGuard { // handshakes that this host initiates still work
		return fmt.Sprintf("the chain %s of table %s %s lets UDP port %d in from no member: other hosts cannot begin a WireGuard tunnel to this one",
			b.Chain, b.Family, b.Table, b.Port)
	}
	if b.Port != 0 {
		return fmt.Sprintf("packets of other hosts' containers are dropped by the chain %s of table %s %s, which lets UDP port %d in from no member: "+
			"containers of two hosts do not reach each other", b.Chain, b.Family, b.Table, b.Port)
	}
	return fmt.Sprintf("packets from and to %s are dropped by the chain %s of table %s %s: its containers' published ports and their way "+
		"outside do not work%s", b.Bridge, b.Chain, b.Family, b.Table, map[string]string{"ip6": " by IPv6"}[b.Family])
}

// Help returns the command that makes the chain's owner accept the traffic. A rule in our own table would not help,
// because a packet must be accepted by every table. Docker reserves the chain DOCKER-USER for such rules.
func (b Block) Help() string {
	if b.Port != 0 {
		return b.helpPort()
	}
	help, _ := b.bridgeCommands()
	return help
}

// Undo returns the command that undoes the Help for a bridge.
func (b Block) Undo() string {
	_, undo := b.bridgeCommands()
	return undo
}

func (b Block) bridgeCommands() (help, undo string) {
	chain := b.Chain
	switch b.Owner {
	case "firewalld":
		const command = "firewall-cmd --permanent --zone=trusted --%s-interface=%s && firewall-cmd --reload"
		return fmt.Sprintf(command, "add", b.Bridge), fmt.Sprintf(command, "remove", b.Bridge)
	case "ufw":
		const command = "ufw route %[1]s in on %[2]s && ufw route %[1]s out on %[2]s"
		return fmt.Sprintf(command, "allow", b.Bridge), fmt.Sprintf(command, "delete allow", b.Bridge)
	case "nft":
		chain = b.Family + " " + b.Table + " " + b.Chain
		const insert = "nft insert rule %[1]s iifname %[2]s accept && nft insert rule %[1]s oifname %[2]s accept"
		const remove = `nft delete rule %[1]s handle $(nft -a list chain %[1]s | sed -n 's/.*%[2]s %[3]q accept # handle //p' | head -n 1)`
		undo = fmt.Sprintf(remove, chain, "iifname", b.Bridge) + " && " + fmt.Sprintf(remove, chain, "oifname", b.Bridge)
		return fmt.Sprintf(insert, chain, b.Bridge), undo
	case "docker":
		chain = dockerUser
	}
	const command = "%[1]s %[2]s %[3]s -i %[4]s -j ACCEPT && %[1]s %[2]s %[3]s -o %[4]s -j ACCEPT"
	return fmt.Sprintf(command, b.iptables(), "-I", chain, b.Bridge), fmt.Sprintf(command, b.iptables(), "-D", chain, b.Bridge)
}

// iptables returns the program for the block's family.
func (b Block) iptables() string {
	if b.Family == "ip6" {
		return "ip6tables"
	}
	return "iptables"
}

// helpPort returns a command that opens the port to all sources. Our own rules restrict the VXLAN port to the cluster's
// hosts.
func (b Block) helpPort() string {
	proto := "udp"
	if b.Web {
		proto = "tcp"
	}

	switch b.Owner {
	case "firewalld":
		return fmt.Sprintf("firewall-cmd --permanent --add-port=%d/%s && firewall-cmd --reload", b.Port, proto)
	case "ufw":
		return fmt.Sprintf("ufw allow %d/%s", b.Port, proto)
	case "nft":
		return fmt.Sprintf("nft insert rule %s %s %s %s dport %d accept", b.Family, b.Table, b.Chain, proto, b.Port)
	}
	return fmt.Sprintf("%s -I %s -p %s --dport %d -j ACCEPT", b.iptables(), b.Chain, proto, b.Port)
}

// tableFamily is an nftables table family and the IP versions that its tables see.
type tableFamily struct {
	name      string
	family    nftables.TableFamily
	four, six bool
}

// tableFamilies lists the families whose tables filter IP packets.
var tableFamilies = []tableFamily{
	{"ip", nftables.TableFamilyIPv4, true, false},
	{"ip6", nftables.TableFamilyIPv6, false, true},
	{"inet", nftables.TableFamilyINet, true, true},
}

// eachForeignTable calls fn for every table of another program that filters IP packets. ev simulates packets against
// that table, and uplinkNames is the result of uplinks.
func (f *Firewall) eachForeignTable(fn func(ev *evaluator, fam tableFamily, uplinkNames [2]string) error) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	c, err := f.kernel.dial()
	if err != nil {
		return err
	}
	chains, err := f.kernel.listChains()
	if err != nil {
		return err
	}

	findUplinks := sync.OnceValues(uplinks) // a host without such tables need not list its routes
	for _, fam := range tableFamilies {
		for _, ev := range evaluators(c, chains, fam.family) {
			uplinkNames, err := findUplinks()
			if err != nil {
				return err
			}
			if err := fn(ev, fam, uplinkNames); err != nil {
				return closeAfter(err, &f.kernel)
			}
		}
	}
	return nil
}

// Blocks returns the foreign chains that drop outbound container traffic, traffic to published ports or tunnel traffic
// from members, that is, from the cluster's hosts. Rules of iptables-legacy are not visible to it.
func (f *Firewall) Blocks(context.Context) ([]Block, error) {
	f.mu.Lock()
	f.checked = f.passChecks(anyUplinks)
	f.mu.Unlock()

	var out []Block
	err := f.eachForeignTable(func(ev *evaluator, fam tableFamily, uplinkNames [2]string) error {
		for _, q := range f.passChecks(uplinkNames) {
			q.packets = slices.DeleteFunc(q.packets, func(p packet) bool { return p.six && !fam.six || !p.six && !fam.four })
			chain, err := ev.blocks(q)
			if err != nil {
				return err
			}
			if chain == "" {
				continue
			}

			found := q.block
			found.Family, found.Table, found.Chain, found.Owner = fam.name, ev.table.Name, chain, ev.owner(fam.name)
			if !slices.ContainsFunc(out, func(o Block) bool { return o.Help() == found.Help() }) { // one ufw command fixes both families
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

// HasUncheckedTraffic reports whether the bridges, ports or members that Blocks checks have changed since its last call.
func (f *Firewall) HasUncheckedTraffic() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !reflect.DeepEqual(f.checked, f.passChecks(anyUplinks))
}

// anyUplinks stands for the result of uplinks in checks that are only compared.
var anyUplinks = [2]string{"ipv4", "ipv6"}

// ExpectWireGuard makes Blocks check WireGuard's port instead of VXLAN's, with packets from the given addresses. from
// is empty if no host connects to this one. A udpPort of 0 selects VXLAN's port again. The table does not change.
func (f *Firewall) ExpectWireGuard(udpPort uint16, from []netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.wireGuard = guard{port: udpPort, members: sortedAddrs(from)}
}

// ExpectWeb has Blocks check these TCP ports of the host itself, instead of the previous ones. The table does not change.
func (f *Firewall) ExpectWeb(ports []uint16) {
	f.mu.Lock()
	defer f.mu.Unlock()

	f.web = ports
}

// passCheck lists packets that must pass a hook, and the Block to report if they do not.
type passCheck struct {
	hook    *nftables.ChainHook
	packets []packet
	block   Block
}

// passChecks returns a check for each bridge, for each port of ExpectWeb, and for the tunnel port. Callers hold mu.
func (f *Firewall) passChecks(uplinkNames [2]string) []passCheck {
	var out []passCheck
	for _, b := range f.spec.sortedBridges() {
		if !f.spec.isOfHostNetwork(b.Interface) { // it carries nothing for the outside
			out = append(out, passCheck{nftables.ChainHookForward, packetsOf(b, uplinkNames), Block{Bridge: b.Interface}})
		}
	}

	for _, port := range f.web {
		for i, uplink := range uplinkNames {
			if uplink != "" {
				client := packet{in: uplink, six: i == 1, port: port, proto: unix.IPPROTO_TCP, tracked: true}
				out = append(out, passCheck{nftables.ChainHookInput, []packet{client}, Block{Port: port, Web: true}})
			}
		}
	}

	g, encrypted := f.spec.guard, f.wireGuard.port != 0 // g is the tunnel port and the hosts that send to it
	if encrypted {
		g = f.wireGuard
	}
	if len(g.members) < 2 { // the list includes this host, so there is no other host
		return out
	}

	tunnels := passCheck{hook: nftables.ChainHookInput, block: Block{Port: g.port, WireGuard: encrypted}}
	for _, m := range g.members {
		uplink := uplinkNames[0]
		if m.Is6() {
			uplink = uplinkNames[1]
		}
		tunnels.packets = append(tunnels.packets, packet{
			in: uplink, six: m.Is6(), proto: unix.IPPROTO_UDP, port: g.port, from: m, tracked: encrypted,
		})
	}
	return append(out, tunnels)
}

// uplinks returns the interfaces of the IPv4 and IPv6 default routes. A name is empty if there is no such route.
func uplinks() (names [2]string, err error) {
	c, err := nl.Here()
	if err != nil {
		return names, err
	}
	defer c.Close()

	ipv4, ipv6, err := c.DefaultRoutes()
	if err != nil {
		return names, err
	}
	for i, index := range []int{ipv4.Index, ipv6.Index} {
		if l, err := c.LinkAt(index); index != 0 && err == nil { // the link may have just been removed
			names[i] = l.Name
		}
	}
	return names, nil
}

// packetsOf returns the packets that must pass for a bridge to work: one outbound and one to a published port, per
// family. An internal bridge needs none.
func packetsOf(b Bridge, uplinkNames [2]string) []packet {
	var out []packet
	for i, six := range []bool{false, true} {
		has := slices.ContainsFunc(b.Subnets, func(p netip.Prefix) bool { return p.Addr().Is6() == six })
		if has && !b.Internal {
			out = append(out, packet{in: b.Interface, out: uplinkNames[i], six: six}, packet{in: uplinkNames[i], out: b.Interface, six: six, dnat: true})
		}
	}
	return out
}

// blocks returns the first chain at the check's hook that drops its packets, or "". For a bridge one dropped packet is
// enough. For tunnels all must be dropped, because the members include this host itself, whose address the rules need
// not allow.
func (ev *evaluator) blocks(q passCheck) (string, error) {
	for _, name := range slices.Sorted(maps.Keys(ev.chains)) {
		ch := ev.chains[name]
		if ch.Hooknum == nil || *ch.Hooknum != *q.hook || ch.Type != nftables.ChainTypeFilter {
			continue
		}

		dropped := 0
		for _, p := range q.packets {
			ok, err := ev.passes(ch, p)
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

// owner guesses which program manages the table from the chains visited so far.
func (ev *evaluator) owner(family string) string {
	met := func(chain string) bool { _, ok := ev.rules[chain]; return ok }
	switch {
	case ev.table.Name == "firewalld" || met("INPUT_ZONES"):
		return "firewalld"
	case met("ufw-user-forward") || met("ufw6-user-forward") || met("ufw-user-input") || met("ufw6-user-input"):
		return "ufw"
	case met(dockerUser):
		return "docker"
	case family != "inet" && ev.table.Name == "filter" && slices.ContainsFunc([]string{"FORWARD", "INPUT", "OUTPUT"}, met):
		return "iptables"
	}
	return "nft"
}
