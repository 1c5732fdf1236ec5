package migrate

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// A host that had run 0.3.0 or an earlier release bypassed the rules in Docker's chain DOCKER-USER, unless daemon.json said otherwise.
// Its jump to its own chain came before these rules. The kernel still has that jump, so it shows which rules were without effect.
//
// Routes are not concerned, because their proxy listens on the host itself.

const dockerUserChain = "DOCKER-USER"

// publishedPorts is a range of ports that this host forwards to containers.
type publishedPorts struct {
	owner       string // a container's name; empty for a service
	protocol    string
	first, last uint16
	target      uint16 // the containers' port for first

	address   netip.Addr // the host's; unspecified for all of a family, and invalid for all
	isProxied bool       // the daemon listens on the port itself
}

func (p publishedPorts) String() string {
	ports := strconv.Itoa(int(p.first))
	if p.last > p.first {
		ports += "-" + strconv.Itoa(int(p.last))
	}
	return fmt.Sprintf("%s/%s of %s", ports, p.protocol, cmp.Or(p.owner, "a service"))
}

// announceDockerUser changes nothing. It says which connections the rules may deny from now on.
func announceDockerUser(ctx context.Context, h Host) error {
	if !h.Config.Networks.DockerUserRules {
		return nil
	}
	var denials []iptablesRule
	for _, listing := range listFilterTables(ctx) {
		denials = append(denials, parseFilterTable(listing).bypassedDenials()...)
	}
	if len(denials) == 0 {
		return nil
	}

	ports, err := containerPorts(h.State)
	if err != nil {
		return err
	}
	ofServices, err := servicePorts()
	if err != nil {
		return fmt.Errorf("read the services' ports from the table inet minictl: %w", err)
	}

	ports = slices.DeleteFunc(append(ports, ofServices...), func(p publishedPorts) bool {
		return !slices.ContainsFunc(denials, func(rule iptablesRule) bool { return rule.mayMatch(p) })
	})
	var closed []string
	for _, p := range mergePortRanges(ports) {
		closed = append(closed, p.String())
	}

	var effects []string
	if len(closed) > 0 {
		effects = append(effects, "close the published ports "+strings.Join(closed, ", "))
	}
	if slices.ContainsFunc(denials, iptablesRule.mayMatchOutbound) {
		effects = append(effects, "deny connections that containers make to the outside")
	}
	if len(effects) > 0 {
		h.Notify(fmt.Sprintf("The rules in DOCKER-USER now apply to minictl's containers, and may %s: "+
			`to keep these open, first change the rules, or set "docker-user-rules": false in /etc/minictl/daemon.json.`,
			strings.Join(effects, ", and ")))
	}
	return nil
}

// listFilterTables returns the output of iptables --list-rules, for both IP families and both of its back ends.
func listFilterTables(ctx context.Context) (listings []string) {
	for _, family := range []string{"ip", "ip6"} {
		programs := []string{family + "tables-nft"}
		// Listing a table of iptables-legacy would create it.
		if tables, _ := os.ReadFile("/proc/thread-self/net/" + family + "_tables_names"); slices.Contains(strings.Fields(string(tables)), "filter") {
			programs = append(programs, family+"tables-legacy")
		}
		for _, program := range programs {
			// Docker needs these programs, so it has no rules where one is missing or fails.
			listing, _ := exec.CommandContext(ctx, program, "--wait=2", "--list-rules").Output()
			listings = append(listings, string(listing))
		}
	}
	return listings
}

// iptablesRule has the words of a rule, without "-A CHAIN".
type iptablesRule []string

// filterTable has the rules by chain.
type filterTable map[string][]iptablesRule

func parseFilterTable(listing string) filterTable {
	table := filterTable{}
	for line := range strings.Lines(listing) {
		if words := strings.Fields(line); len(words) > 2 && words[0] == "-A" {
			table[words[1]] = append(table[words[1]], words[2:])
		}
	}
	return table
}

// bypassedDenials returns the rules of DOCKER-USER that follow a jump to one of minictl's chains, and that may deny packets.
func (t filterTable) bypassedDenials() []iptablesRule {
	isOurJump := func(rule iptablesRule) bool { return rule.target() == "MINICTL" || rule.target() == "MINICTL-FORWARD" }
	ours := slices.IndexFunc(t["FORWARD"], isOurJump)
	dockers := slices.IndexFunc(t["FORWARD"], func(rule iptablesRule) bool { return rule.target() == dockerUserChain })

	rules := t[dockerUserChain]
	switch inChain := slices.IndexFunc(rules, isOurJump); {
	case dockers < 0:
		return nil
	case ours >= 0 && ours < dockers:
		return t.denials(rules)
	case inChain >= 0:
		return t.denials(rules[inChain+1:])
	}
	return nil
}

// denials returns the rules that drop or reject packets, or pass them to a chain that does. The kernel allows no loop of chains.
func (t filterTable) denials(rules []iptablesRule) (denying []iptablesRule) {
	for _, rule := range rules {
		target := rule.target()
		if isUnconditional := len(rule) == 2; isUnconditional && (target == "RETURN" || target == "ACCEPT") {
			break
		}
		if target == "DROP" || target == "REJECT" {
			denying = append(denying, rule)
		}
		for _, inner := range t.denials(t[target]) {
			denying = append(denying, slices.Concat(inner, rule)) // a packet must meet the conditions of both
		}
	}
	return denying
}

func (r iptablesRule) target() string { return cmp.Or(r.required("-j"), r.required("-g")) }

// required returns the value of an option. It returns "" if the option is missing or negated.
func (r iptablesRule) required(option string) string {
	i := slices.Index(r, option)
	if i < 0 || i == len(r)-1 || (i > 0 && r[i-1] == "!") {
		return ""
	}
	return r[i+1]
}

// isForDocker reports whether the rule names Docker's default bridge.
func (r iptablesRule) isForDocker() bool {
	return r.required("-i") == "docker0" || r.required("-o") == "docker0"
}

// mayMatch reports whether a connection to one of the ports may meet the rule's conditions. It assumes so for addresses and the like.
func (r iptablesRule) mayMatch(p publishedPorts) bool {
	if protocol := r.required("-p"); r.isForDocker() || (protocol != "" && protocol != p.protocol) {
		return false
	}
	if !listsAnyPort(r.required("--ctorigdstport"), p.first, p.last) {
		return false
	}

	// A host that forwards a service's connection to another host has not yet translated the port.
	translated := cmp.Or(r.required("--dport"), r.required("--dports"))
	return listsAnyPort(translated, p.target, p.target+(p.last-p.first)) || (p.owner == "" && listsAnyPort(translated, p.first, p.last))
}

// mayMatchOutbound is true unless the rule is only for the packets from one interface, which is as a rule the uplink.
func (r iptablesRule) mayMatchOutbound() bool {
	from := r.required("-i")
	return !r.isForDocker() && (from == "" || strings.HasSuffix(from, "+"))
}

// listsAnyPort reports whether a list such as 80,8000:8080 has a port of a range. An empty or unreadable list has all ports.
func listsAnyPort(list string, first, last uint16) bool {
	for item := range strings.SplitSeq(list, ",") {
		lowText, highText, _ := strings.Cut(item, ":")
		low, lowErr := strconv.Atoi(lowText)
		high, highErr := strconv.Atoi(cmp.Or(highText, lowText))
		if lowErr != nil || highErr != nil || (low <= int(last) && int(first) <= high) {
			return true
		}
	}
	return false
}

func containerPorts(db *state.DB) (ports []publishedPorts, err error) {
	err = state.Each(db, state.Containers, func(c state.Container) {
		for _, endpoint := range c.Status.Endpoints {
			for _, p := range endpoint.Ports {
				if !p.HostIP.IsLoopback() { // the host's own connections are not forwarded
					port := publishedPorts{owner: c.Spec.Name, protocol: p.Proto, first: p.HostPort, last: p.HostPort, target: p.ContainerPort}
					port.address = p.HostIP
					if !endpoint.Address6.IsValid() { // IPv6 is not forwarded
						port.address = cmp.Or(p.HostIP, netip.IPv4Unspecified())
						port.isProxied = p.HostIP.Unmap().Is6()
					}
					ports = append(ports, port)
				}
			}
		}
	})
	return ports, err
}

// servicePorts reads the routing mesh's maps from the kernel, because the cluster's store is not open. Their keys begin with the
// protocol and the port, in four bytes each. Their values are an address, and a port unless that stays the same.
func servicePorts() (ports []publishedPorts, err error) {
	protocols := map[byte]string{unix.IPPROTO_TCP: "tcp", unix.IPPROTO_UDP: "udp", unix.IPPROTO_SCTP: "sctp"}
	conn := &nftables.Conn{}
	table := &nftables.Table{Family: nftables.TableFamilyINet, Name: "minictl"}

	for _, name := range []string{"mesh_ports4", "mesh_ports6", "mesh_ranges4", "mesh_ranges6"} {
		set, err := conn.GetSetByName(table, name)
		if err != nil {
			continue // a host has no such maps until a service publishes a port
		}
		elements, err := conn.GetSetElements(set)
		if err != nil {
			return nil, err
		}

		for _, element := range elements {
			first := binary.BigEndian.Uint16(element.Key[4:])
			p := publishedPorts{protocol: protocols[element.Key[0]], first: first, last: first, target: first}
			p.address = netip.IPv4Unspecified()
			if strings.HasSuffix(name, "6") {
				p.address = netip.IPv6Unspecified()
			}
			if len(element.KeyEnd) > 0 {
				p.last = binary.BigEndian.Uint16(element.KeyEnd[4:])
			}
			if strings.HasPrefix(name, "mesh_ports") {
				p.target = binary.BigEndian.Uint16(element.Val[len(element.Val)-4:])
			}
			ports = append(ports, p)
		}
	}
	return ports, nil
}

// mergePortRanges sorts the ports, drops repetitions, and joins neighbours. The targets of the result mean nothing.
func mergePortRanges(ports []publishedPorts) (merged []publishedPorts) {
	slices.SortFunc(ports, func(a, b publishedPorts) int {
		return cmp.Or(cmp.Compare(a.owner, b.owner), cmp.Compare(a.protocol, b.protocol), cmp.Compare(a.first, b.first))
	})
	for _, p := range ports {
		if len(merged) > 0 {
			previous := &merged[len(merged)-1]
			isAlike := previous.owner == p.owner && previous.protocol == p.protocol
			if isAlike && int(p.first) <= int(previous.last)+1 {
				previous.last = max(previous.last, p.last)
				continue
			}
		}
		merged = append(merged, p)
	}
	return merged
}
