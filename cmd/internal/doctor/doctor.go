package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// The kinds of findings, as programs read them. docs/doctor.md says what each means.
const (
	KindStopped     = "daemon-stopped"
	KindDown        = "host-down"
	KindCut         = "hosts-cut"
	KindControl     = "control-port"
	KindRefused     = "member-refused"
	KindOld         = "old-version"
	KindGossip      = "gossip-port"
	KindTunnel      = "tunnel-port"
	KindTranslated  = "address-translated"
	KindReversePath = "reverse-path"
	KindPathMTU     = "path-mtu"
	KindClock       = "clock"
	KindForwarding  = "forwarding"
	KindFirewall    = "firewall"
	KindOverlap     = "subnet-overlap"
	KindUndecided   = "undecided"
)

// maxSkew is how far clocks may be apart: certificates and tokens are valid from a minute before they were made.
const maxSkew = 30 * time.Second

// fault is one cause, as found on one way or on several.
type fault struct {
	kind     string
	at       string // the host where it is; "" with between
	between  bool   // no host's own rules are known to be it
	held     bool   // of packets: their sender's rules hold them
	way      Way    // the first it was found on
	from, to []string
}

// Diagnose gives what is wrong with hosts and the ways between them, the worst first.
func Diagnose(f Facts) []api.Finding {
	hosts := map[string]Host{}
	for _, h := range f.Hosts {
		hosts[h.Name] = h
	}

	faults := merge(f.Ways, hosts)
	var out []api.Finding
	for _, x := range faults {
		out = append(out, x.finding(hosts))
	}

	cut := slices.ContainsFunc(faults, func(x fault) bool {
		return slices.Contains([]string{KindStopped, KindDown, KindCut, KindControl}, x.kind)
	})
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		out = append(out, hosts[name].findings(!cut)...)
	}

	out = append(out, clocks(f.Hosts)...)
	slices.SortStableFunc(out, func(a, b api.Finding) int { return cmp.Compare(rank(a), rank(b)) })
	return out
}

func rank(f api.Finding) int {
	return slices.Index([]string{api.SeverityError, api.SeverityWarning, api.SeverityNote}, f.Severity)
}

// merge takes the same cause on several ways for one.
func merge(ways []Way, hosts map[string]Host) []fault {
	var out []fault
	for _, w := range ways {
		x, bad := judge(w, hosts, ways)
		if !bad {
			continue
		}
		i := slices.IndexFunc(out, x.same)
		if i < 0 {
			i, out = len(out), append(out, x)
		}
		out[i].from, out[i].to = append(out[i].from, w.From), append(out[i].to, w.To)
	}

	for i := range out {
		x := &out[i]
		if x.kind == KindPathMTU {
			x.at = narrow(ways, x.way.Carries)
		}
		x.from, x.to = sorted(x.from), sorted(x.to)
	}
	return out
}

// same tells whether two faults have one cause.
func (x fault) same(o fault) bool {
	if x.kind == KindPathMTU {
		return o.kind == x.kind && o.way.Carries == x.way.Carries
	}
	return o.kind == x.kind && o.at == x.at && o.held == x.held
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// judge finds the lowest layer that a way fails on.
func judge(w Way, hosts map[string]Host, all []Way) (x fault, bad bool) {
	x = fault{at: w.To, way: w}
	heard := slices.ContainsFunc(all, func(o Way) bool { return o.To == w.To && o.Control == Answered }) || hosts[w.To].Heard
	switch {
	case w.Control == Closed && !heard:
		x.kind = KindStopped
	case w.Control != Answered && (w.Pings || w.Control == Closed || hosts[w.To].Refuses(Port{"tcp", hosts[w.To].Addr.Port()}, false)):
		x.kind = KindControl
	case w.Control != Answered && heard:
		x.kind = KindCut
	case w.Control != Answered:
		x.kind = KindDown
	case w.Old:
		x.kind = KindOld
	case w.Refused != "":
		x.kind = KindRefused
	case w.Gossip.lost():
		x.kind, x.held = KindGossip, w.Gossip.Held
	case w.Tunnel.lost():
		x.kind, x.held = KindTunnel, w.Tunnel.Held
		if own := hosts[w.From].DataPath.Addr(); w.Tunnel.Arrived && own.IsValid() && w.Tunnel.Source != own {
			x.kind, x.at = KindTranslated, w.From
		} else if w.Tunnel.Astray {
			x.kind = KindReversePath
		}
	case w.Carries > 0 && w.Carries < w.MTU:
		x.kind = KindPathMTU
	default:
		return x, false
	}

	if x.held {
		x.at = w.From
	}

	arrived := x.kind == KindTunnel && w.Tunnel.Arrived
	if p, is := x.port(hosts); is && !x.held && !arrived && !hosts[x.at].Refuses(p, false) {
		x.between, x.at = true, ""
	}
	return x, true
}

// port is the one that a fault closes.
func (x fault) port(hosts map[string]Host) (p Port, is bool) {
	to := hosts[x.way.To]
	switch x.kind {
	case KindControl:
		return Port{"tcp", to.Addr.Port()}, true
	case KindGossip:
		return Port{"udp", to.Addr.Port()}, true
	case KindTunnel:
		return Port{"udp", to.DataPath.Port()}, true
	}
	return p, false
}

// Refuses tells whether the host's rules are known to drop what comes to its port, or what goes out to others'.
func (h Host) Refuses(p Port, out bool) bool {
	return slices.ContainsFunc(h.Refusals, func(r Refusal) bool { return r.Port == p && r.Out == out })
}

func (p Packets) lost() bool { return p.Tried && !p.Taken }

// narrow is the host that has the most ways which carry no more than that: it is behind what makes them narrow.
func narrow(ways []Way, carries int) string {
	n := map[string]int{}
	for _, w := range ways {
		if w.Carries == carries && w.Carries < w.MTU {
			n[w.From]++
			n[w.To]++
		}
	}
	names := slices.Sorted(maps.Keys(n))
	return slices.MaxFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(n[a], n[b]), cmp.Compare(b, a)) })
}

// finding puts a fault into words.
func (x fault) finding(hosts map[string]Host) api.Finding {
	at := hosts[x.at]
	f := api.Finding{Kind: x.kind, Severity: api.SeverityError, On: x.at, Hosts: concerned(x.at, x.from, x.to)}
	from := list(x.from)
	switch x.kind {
	case KindStopped:
		f.Cause = fmt.Sprintf("The minictl daemon of %s does not run: the host refuses connections at port %d. Its containers go on, and cannot be changed.", x.at, at.Addr.Port())
		f.Cure = "systemctl start minictl"
	case KindDown:
		f.Cause = fmt.Sprintf("%s (%s) does not answer at all: it is off, or cut off from the network.", x.at, at.Addr.Addr())
		f.On = ""
		f.Advice = fmt.Sprintf("Start it, or look at its cable and its address. If it never returns: minictl node rm %s", x.at)
	case KindCut:
		f.Cause = fmt.Sprintf("%s does not reach %s (%s) at all, while other hosts do.", from, x.at, at.Addr.Addr())
		f.On = ""
		f.Advice = fmt.Sprintf("Look at the link between them, and at what `ip route get %s` says on %s.", at.Addr.Addr(), from)
	case KindRefused:
		f.Cause = fmt.Sprintf("%s does not talk to %s: %s.", x.at, from, strings.TrimSuffix(x.way.Refused, "."))
		f.On = ""
	case KindOld:
		f.Severity = api.SeverityNote
		f.Cause = fmt.Sprintf("%s has an older minictl, which cannot be asked: the way to it was not tried.", x.at)
		f.Advice = fmt.Sprintf("Upgrade minictl on %s.", x.at)
	case KindControl, KindGossip, KindTunnel:
		x.explainPort(&f, hosts)
	case KindTranslated:
		f.Cause = fmt.Sprintf("Containers' packets from %s come to %s from %s, not from %s, the address that it joined with, and are dropped: something between the hosts translates addresses.",
			x.at, x.way.To, x.way.Tunnel.Source, at.DataPath.Addr())
		f.Advice = fmt.Sprintf("Let %s leave the cluster and join again with an address that others see: minictl cluster join --data-path-addr ADDRESS …", x.at)
	case KindReversePath:
		f.Cause = fmt.Sprintf("%s drops containers' packets from %s for the way by which they come: it would answer by another interface (rp_filter).", x.at, from)
		key := "net.ipv4.conf." + at.Device + ".rp_filter"
		f.Cure, f.Undo = "sysctl -w "+key+"=2", "sysctl -w "+key+"=1"
	case KindPathMTU:
		f.Cause = fmt.Sprintf("The way between %s carries packets of %d bytes at most, though the hosts' links promise %d: large ones are lost.", list(f.Hosts), x.way.Carries, x.way.MTU)
		link := "ip link set dev " + at.Device + " mtu "
		f.Cure, f.Undo = link+fmt.Sprint(x.way.Carries), link+fmt.Sprint(at.MTU)
	}
	return f
}

// explainPort says who closes a port, as far as it is known: a host's own rules, or something between the hosts.
func (x fault) explainPort(f *api.Finding, hosts map[string]Host) {
	p, _ := x.port(hosts)
	what := map[string]string{KindControl: "the daemons' connections", KindGossip: "the daemons' gossip", KindTunnel: "containers' packets"}[x.kind]
	from, to := list(x.from), list(x.to)
	if x.between {
		way := fmt.Sprintf("from %s to %s", from, to)
		if slices.Equal(x.from, x.to) {
			way = "between " + from
		}
		f.Cause = fmt.Sprintf("%s is closed %s: it is needed for %s.", p, way, what)
		if i := slices.IndexFunc(x.to, func(name string) bool { return !hosts[name].Heard }); i >= 0 {
			f.Advice = fmt.Sprintf("Type minictl doctor on %s: it knows whether its own firewall does that. ", x.to[i])
		}
		ports := p.String()
		if x.kind == KindControl { // the others would be found next
			ports = list([]string{ports, Port{"udp", p.Number}.String(), Port{"udp", hosts[x.way.To].DataPath.Port()}.String()})
		}
		f.Advice += fmt.Sprintf("Open %s %s in the rules of what is between them: the cloud's (security group), the network's.", ports, way)
		return
	}

	at := hosts[x.at]
	own := slices.DeleteFunc(slices.Clone(at.Refusals), func(r Refusal) bool { return r.Out != x.held })
	by := "rules that cannot be read" // written by the old iptables
	if i := slices.IndexFunc(own, func(r Refusal) bool { return r.Port == p }); i >= 0 {
		by = own[i].String()
	} else {
		own = append(own, Refusal{Firewall: "iptables", Chain: map[bool]string{false: "INPUT", true: "OUTPUT"}[x.held], Out: x.held, Port: p})
	}
	f.Cause = fmt.Sprintf("%s drops %s from %s at %s, by %s.", x.at, what, from, p, by)
	if x.held {
		f.Cause = fmt.Sprintf("%s drops %s to %s at %s before they leave, by %s.", x.at, what, to, p, by)
	}
	f.Cure, f.Undo = open(own)
}

// String is the port as people say it.
func (p Port) String() string { return strings.ToUpper(p.Proto) + " port " + fmt.Sprint(p.Number) }

// String says which rules they are.
func (r Refusal) String() string {
	if r.Firewall == "ufw" || r.Firewall == "firewalld" {
		return r.Firewall
	}
	return fmt.Sprintf("chain %s of table %s %s", r.Chain, r.Family, r.Table)
}

// findings are about the host itself. Nobody decides because of something else if explain is false.
func (h Host) findings(explain bool) []api.Finding {
	var out []api.Finding
	add := func(kind, severity, cause, cure, undo string) {
		out = append(out, api.Finding{Kind: kind, Severity: severity, Hosts: []string{h.Name}, On: h.Name, Cause: cause, Cure: cure, Undo: undo})
	}
	if h.NoForward {
		const key = "net.ipv4.ip_forward"
		add(KindForwarding, api.SeverityError, fmt.Sprintf("%s forwards no packets: its containers do not reach the outside, and nobody their published ports.", h.Name),
			"sysctl -w "+key+"=1", "sysctl -w "+key+"=0")
	}

	for _, o := range h.Obstacles {
		add(KindFirewall, api.SeverityError, sentence(o.Cause), o.Cure, undo(o.Cure))
	}

	for _, o := range h.Overlaps {
		add(KindOverlap, api.SeverityWarning, fmt.Sprintf("Network %s has the addresses %s, and %s has a way to %s elsewhere: containers on that network do not reach what is there.", o.Network, o.Subnet, h.Name, o.Route), "", "")
		out[len(out)-1].Advice = fmt.Sprintf("Make the network anew with other addresses: minictl network create --subnet … %s", o.Network)
	}

	if h.Undecided && explain {
		add(KindUndecided, api.SeverityError, fmt.Sprintf("%s hears nobody who decides: containers go on, networks and services cannot be changed.", h.Name), "minictl cluster status", "")
	}
	return out
}

// clocks finds those that differ from most others'.
func clocks(hosts []Host) []api.Finding {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h Host) bool { return !h.Heard })
	if len(hosts) < 2 {
		return nil
	}

	slices.SortFunc(hosts, func(a, b Host) int { return cmp.Compare(a.Ahead, b.Ahead) })
	middle := hosts[len(hosts)/2]
	var out []api.Finding
	for _, h := range hosts {
		off := h.Ahead - middle.Ahead
		if off.Abs() <= maxSkew {
			continue
		}
		f := api.Finding{
			Kind: KindClock, Severity: api.SeverityError, Hosts: []string{h.Name, middle.Name}, On: h.Name,
			Cause: fmt.Sprintf("The clocks of %s and %s are %s apart: certificates and tokens of one are not valid on the other.", h.Name, middle.Name, off.Abs().Round(time.Second)),
			Cure:  "timedatectl set-ntp true", Undo: "timedatectl set-ntp false",
		}
		if len(hosts) == 2 {
			f.On, f.Advice = "", "It is not known which of them is right: have both set by the network."
		}
		out = append(out, f)
	}
	return out
}

// concerned are the hosts of a finding, the one where it is first.
func concerned(at string, more ...[]string) []string {
	var out []string
	for _, name := range slices.Concat(append([][]string{{at}}, more...)...) {
		if name != "" && !slices.Contains(out, name) {
			out = append(out, name)
		}
	}
	return out
}

// list is "a, b and c".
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
