package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// finding describes a fault and its cure.
func (x fault) finding(hosts map[string]Host) api.Finding {
	at := hosts[x.at]
	f := x.kind.New(x.at, api.Finding{On: x.at, Hosts: concerned(x.at, x.from, x.to)})
	from := list(x.from)

	switch x.kind {
	case problem.DaemonStopped:
		f.Cause = fmt.Sprintf("The minictl daemon on %s is not running: port %d refuses connections. "+
			"Its containers keep running but cannot be managed.", x.at, at.Addr.Port())
		f.Cure = "systemctl start minictl"
		f.Advice = "A daemon on a new machine with that host's disk keeps the port closed too, while it waits. minictl doctor there says so."
		if at.DialOut {
			f.Cause = fmt.Sprintf("%s answers through the tunnel, but its daemon has not connected. Its containers cannot be managed.", x.at)
			f.Advice = "If the daemon is running, minictl doctor there says why it cannot connect."
		}
	case problem.HostDown:
		f.Cause = fmt.Sprintf("%s (%s) does not respond: it is powered off or disconnected.", x.at, at.Addr.Addr())
		f.On = ""
		f.Advice = fmt.Sprintf("Start it, or check its link and address. If it is gone for good, run `minictl node rm %s` on a manager.", x.at)
		if at.DialOut {
			f.Cause = fmt.Sprintf("%s only dials out, and has no connection to the cluster: it is powered off or disconnected.", x.at)
			f.Advice = fmt.Sprintf("Start it, or run minictl doctor there. If it is gone for good, run `minictl node rm %s` on a manager.", x.at)
		}
	case problem.HostsCut:
		f.Cause = fmt.Sprintf("%s cannot reach %s (%s), although other hosts can.", from, x.at, at.Addr.Addr())
		f.On = ""
		f.Advice = fmt.Sprintf("Check the link between them, and the output of `ip route get %s` on %s.", at.Addr.Addr(), from)
		if at.DialOut {
			f.Cause = fmt.Sprintf("%s only dials out, and has no connection to %s, although it has to other hosts.", x.at, from)
			f.Advice = fmt.Sprintf("Run minictl doctor on %s.", x.at)
		}
	case problem.MemberRefused:
		f.Cause = fmt.Sprintf("%s rejects connections from %s: %s.", x.at, from, strings.TrimSuffix(x.path.Refused, "."))
		f.On = ""
	case problem.Clone:
		f.Severity = api.SeverityError // the copy is not kept out yet
		f.Cause = fmt.Sprintf("The host at %s has the same node key as the running member %s: "+
			"it was cloned from that machine or restored from its backup.", at.Addr.Addr(), x.at)
		f.Advice = "If its address has just changed, this passes within seconds. Otherwise its status says what to do."
		f.Cure = api.CureSeeStatus
	case problem.ControlPort, problem.GossipPort, problem.TunnelPort:
		if x.between {
			x.explainNetworkBlock(&f, hosts)
		} else {
			x.explainHostBlock(&f, hosts)
		}
	case problem.TunnelDown, problem.NoRelay:
		x.explainWireGuard(&f)
	default:
		x.explainDataPath(&f, at)
	}
	return f
}

// explainDataPath describes a fault that loses container traffic although the ports are open.
func (x fault) explainDataPath(f *api.Finding, at Host) {
	switch x.kind {
	case problem.AddressTranslated:
		f.Cause = fmt.Sprintf("%s drops container traffic from %s because it arrives from %s instead of %s: there is NAT between the hosts.",
			x.path.To, x.at, x.path.Tunnel.Source, at.DataPath.Addr())
		f.Advice = fmt.Sprintf("Have %s leave the cluster and rejoin with --data-path-addr set to the address that the others see. "+
			"Behind a router that forwards no port, it needs an encrypted cluster.", x.at)
	case problem.ReversePath:
		f.Cause = fmt.Sprintf("%s drops container traffic from %s because its route back uses another interface (rp_filter).",
			x.at, list(x.from))
		key := "net.ipv4.conf." + strings.ReplaceAll(at.Device, ".", "/") + ".rp_filter" // sysctl(8) spells eth0.10 as eth0/10
		f.Cure, f.Undo = "sysctl -w "+key+"=2", "sysctl -w "+key+"=1"
	case problem.PathMTU:
		if x.path.Inside {
			x.explainTunnelMTU(f)
			return
		}

		f.Cause = fmt.Sprintf("The path between %s loses packets larger than %d bytes, but the interfaces have an MTU of %d.",
			list(f.Hosts), x.path.PathMTU, x.path.MTU)
		link := "ip link set dev " + at.Device + " mtu "
		f.Cure, f.Undo = link+fmt.Sprint(x.path.PathMTU), link+fmt.Sprint(at.MTU)
	case problem.ChecksumOffload:
		f.Cause = fmt.Sprintf("Checksum offload on %s of %s corrupts container traffic to %s: pings work, but TCP and UDP do not.",
			at.Device, x.at, list(x.to))
		f.Cure, f.Undo = disableFeatures(at.Device, "tx")
	case problem.SegmentationOffload:
		f.Cause = fmt.Sprintf("Segmentation offload on %s of %s corrupts container traffic to %s: connections open, but transfers stall.",
			at.Device, x.at, list(x.to))
		f.Cure, f.Undo = disableFeatures(at.Device, "tx-udp_tnl-segmentation", "tx-udp_tnl-csum-segmentation")
	}
}

// traffic names what a blocked port is used for.
func (x fault) traffic() string {
	return map[*problem.Problem]string{
		problem.ControlPort: "control connections",
		problem.GossipPort:  "gossip",
		problem.TunnelPort:  "container traffic",
	}[x.kind]
}

// direction names the ends of the fault's paths.
func (x fault) direction() string {
	if slices.Equal(x.from, x.to) {
		return "between " + list(x.from)
	}
	return fmt.Sprintf("from %s to %s", list(x.from), list(x.to))
}

// explainNetworkBlock describes a port that is blocked somewhere between the hosts.
func (x fault) explainNetworkBlock(f *api.Finding, hosts map[string]Host) {
	p, _ := x.port(hosts)
	direction := x.direction()
	f.Cause = fmt.Sprintf("%s, which carries %s, is blocked %s.", p, x.traffic(), direction)

	if i := slices.IndexFunc(x.to, func(name string) bool { return !hosts[name].Responded }); i >= 0 {
		f.Advice = fmt.Sprintf("Run minictl doctor on %s to check its own firewall. ", x.to[i])
	}

	ports := []string{p.String()}
	if x.kind == problem.ControlPort { // the other ports would be the next findings
		for _, next := range append([]Port{{"udp", p.Number}}, hosts[x.path.To].dataPorts()...) {
			ports = append(ports, next.String())
		}
	}
	f.Advice += fmt.Sprintf("Open %s %s in the cloud's security group or the network's firewall.", list(ports), direction)
	if x.kind == problem.TunnelPort && !x.wireGuard && !hosts[x.path.To].Encrypted {
		f.Advice += " If the network uses that port itself, as VMware NSX does, create the cluster with another --data-path-port."
	}
}

// explainHostBlock describes a port that a host's own firewall blocks.
func (x fault) explainHostBlock(f *api.Finding, hosts map[string]Host) {
	p, _ := x.port(hosts)
	chain, direction := "INPUT", "from "+list(x.from)
	if x.outbound {
		chain, direction = "OUTPUT", "to "+list(x.to)
	}

	own := slices.DeleteFunc(slices.Clone(hosts[x.at].Refusals), func(r Refusal) bool { return r.Out != x.outbound })
	by := "a rule that minictl cannot read, perhaps of iptables-legacy"
	if i := slices.IndexFunc(own, func(r Refusal) bool { return r.Port == p }); i >= 0 {
		by = own[i].String()
	} else {
		own = append(own, Refusal{Firewall: "iptables", Chain: chain, Out: x.outbound, Port: p})
	}

	f.Cause = fmt.Sprintf("%s drops %s %s: %s is blocked by %s.", x.at, x.traffic(), direction, p, by)
	f.Cure, f.Undo = openPorts(own)
}

// String returns a form such as "UDP port 4789".
func (p Port) String() string { return strings.ToUpper(p.Proto) + " port " + fmt.Sprint(p.Number) }

// String names the firewall, or the chain if no front end manages it.
func (r Refusal) String() string {
	if r.Firewall == "ufw" || r.Firewall == "firewalld" {
		return r.Firewall
	}
	return fmt.Sprintf("chain %s of table %s %s", r.Chain, r.Family, r.Table)
}

// findings returns the problems of the host itself. reportLeader is false if another finding explains a missing leader.
func (h Host) findings(reportLeader bool) []api.Finding {
	var out []api.Finding
	add := func(f api.Finding) {
		f.Hosts, f.On = []string{h.Name}, h.Name
		out = append(out, f)
	}

	switch port := h.DataPath.Port(); h.NoTunnel {
	case problem.KernelModule.Code:
		add(problem.KernelModule.New(h.Name, api.Finding{
			Cause:  fmt.Sprintf("The kernel of %s cannot load the vxlan module, so overlay networks do not work there.", h.Name),
			Advice: "Reboot if the kernel was upgraded. Otherwise install its extra modules, such as linux-modules-extra-raspi.",
		}))
	case problem.TunnelPortInUse.Code:
		add(problem.TunnelPortInUse.New(h.Name, api.Finding{
			Cause: fmt.Sprintf("Another program or VXLAN device holds UDP port %d on %s, so overlay networks do not work there.", port, h.Name),
			Advice: fmt.Sprintf("Find it with `ss -ulpn sport = :%d` or `ip -d link show type vxlan` and remove it, "+
				"or create the cluster with another --data-path-port.", port),
		}))
	}

	if h.Fault != "" {
		add(problem.TunnelDown.New(h.Name, api.Finding{
			Cause:  fmt.Sprintf("%s has no WireGuard tunnel: %s.", h.Name, h.Fault),
			Advice: fmt.Sprintf("The daemon keeps trying. `ss -ulpn sport = :%d` shows whether another program has the port.", h.Addr.Port()+1),
		}))
	}

	if h.NoForward {
		add(problem.ForwardingOff.New(h.Name, api.Finding{
			Cause: fmt.Sprintf("IP forwarding is off on %s: its containers cannot reach the outside, and published ports do not work.", h.Name),
			Undo:  "sysctl -w net.ipv4.ip_forward=0",
		}))
	}

	if len(h.Transit) > 0 {
		add(h.transitDropped())
	}
	if len(h.MetadataRefusals) > 0 {
		add(h.metadataRefused())
	}

	for _, o := range h.Obstacles {
		add(problem.Firewall.New(h.Name, api.Finding{Cause: sentence(o.Cause), Cure: o.Cure, Undo: o.Undo}))
	}

	for _, o := range h.Overlaps {
		out = append(out, o.finding(h.Name))
	}
	for _, o := range h.OffNetworks {
		out = append(out, o.hostOffFinding(h.Name))
	}
	for _, network := range slices.Sorted(maps.Keys(h.Plugins)) {
		out = append(out, h.pluginDown(network))
	}

	if h.NoLeader && reportLeader {
		add(problem.NoLeader.New(h.Name, api.Finding{
			Cause: fmt.Sprintf("%s has no contact with a leader: containers keep running, but %s.", h.Name, api.NeedsLeader),
		}))
	}
	return out
}

// clocks returns a finding for each host whose clock is too far from the median.
func clocks(hosts []Host) []api.Finding {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool { return !h.Responded })
	if len(hosts) < 2 {
		return nil
	}

	slices.SortFunc(hosts, func(a, b Host) int { return cmp.Compare(a.ClockOffset, b.ClockOffset) })
	middle := hosts[len(hosts)/2]
	var out []api.Finding
	for _, h := range hosts {
		off := h.ClockOffset - middle.ClockOffset
		if off.Abs() <= maxSkew {
			continue
		}
		f := problem.WrongClock.New(h.Name, api.Finding{
			Hosts: []string{h.Name, middle.Name}, On: h.Name,
			Cause: fmt.Sprintf("The clocks of %s and %s are %s apart, so schedules, join tokens and the dates in logs go wrong.",
				h.Name, middle.Name, off.Abs().Round(time.Second)),
			Undo: "timedatectl set-ntp false",
		})
		if len(hosts) == 2 {
			f.On, f.Advice = "", "Either clock may be wrong, so enable NTP on both hosts."
		}
		out = append(out, f)
	}
	return out
}

// concerned returns the hosts of a finding without duplicates, starting with at.
func concerned(at string, more ...[]string) []string {
	var out []string
	for _, name := range slices.Concat(append([][]string{{at}}, more...)...) {
		if name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

// list joins names as in "a, b and c".
func list(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

func sentence(s string) string {
	return strings.ToUpper(s[:min(1, len(s))]) + s[min(1, len(s)):] + "."
}

// WithoutLeader adapts a finding to a host that has no leader, so that no member can be removed.
func WithoutLeader(f api.Finding) api.Finding {
	if problem.HostDown.Is(f) {
		f.Advice = "Start it, or check its link and address. If it is gone for good, `minictl cluster status` says what to do."
	}
	return f
}
