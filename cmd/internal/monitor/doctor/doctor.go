package doctor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// maxSkew is the largest tolerated clock difference. The status has the same.
const maxSkew = 30 * time.Second

// fault is one cause, found on one or more paths.
type fault struct {
	kind     *problem.Problem
	at       string // the host at fault; empty if between is set
	between  bool   // neither host's firewall is known to be the cause
	outbound bool   // the sender's firewall drops the packets
	rumour   bool   // only workers' word speaks against at
	path     Path   // the first path it was found on
	from, to []string

	wireGuard bool // it concerns WireGuard's packets, not VXLAN's
	limps     bool // containers' packets still arrive, by a relay or in clear
	effect    bool // a fault of another path explains it
	narrow    bool // the paths of at are narrower than those between the others
}

// Diagnose returns the problems of the hosts and of the paths between them, the worst first.
func Diagnose(f Facts) []api.Finding {
	hosts := map[string]Host{}
	for _, h := range f.Hosts {
		hosts[h.Name] = h
	}

	faults := merge(f.Paths, hosts)
	var out []api.Finding
	for _, x := range faults {
		found := x.finding(hosts)
		if x.limps {
			found.Severity, found.Cause = api.SeverityWarning, found.Cause+x.meanwhile()
		}
		if x.rumour {
			x.attribute(&found, hosts)
		}
		out = append(out, found)
	}

	cut := slices.ContainsFunc(faults, func(x fault) bool { return cuts(x.kind) })
	for _, name := range slices.Sorted(maps.Keys(hosts)) {
		out = append(out, hosts[name].findings(!cut)...)
	}

	out = append(out, clocks(f.Hosts)...)
	problem.Sort(out)
	return out
}

// cuts reports whether a kind of fault keeps two daemons from talking.
func cuts(kind *problem.Problem) bool {
	return slices.Contains([]*problem.Problem{
		problem.DaemonStopped, problem.HostDown, problem.HostsCut, problem.ControlPort, problem.MemberRefused, problem.Clone,
	}, kind)
}

// merge classifies each path and combines the faults that have the same cause.
func merge(paths []Path, hosts map[string]Host) []fault {
	var out []fault
	for _, w := range paths {
		x, bad := classify(w, hosts, paths)
		if !bad || x.effect {
			continue
		}
		if x.kind == problem.PathMTU {
			x.at = bottleneck(paths, hosts, w.PathMTU)
			x.narrow = onlyNarrow(x.at, paths, w.PathMTU)
		}
		x.rumour = x.hearsay(hosts)

		i := slices.IndexFunc(out, x.same)
		switch {
		case i < 0:
			i, out = len(out), append(out, x)
		case out[i].rumour && !x.rumour:
			out[i].rumour, out[i].path = false, w
		}
		out[i].limps = out[i].limps && x.limps
		out[i].from, out[i].to = append(out[i].from, w.From), append(out[i].to, w.To)
	}

	for i := range out {
		x := &out[i]
		x.from, x.to = sorted(x.from), sorted(x.to)
	}
	return out
}

// same reports whether two faults have the same cause.
func (x fault) same(o fault) bool {
	if x.kind == problem.PathMTU {
		return o.kind == x.kind && o.path.PathMTU == x.path.PathMTU && o.path.Inside == x.path.Inside
	}
	return o.kind == x.kind && o.at == x.at && o.outbound == x.outbound && o.wireGuard == x.wireGuard
}

func sorted(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// classify returns the fault at the lowest layer on which a path fails.
func classify(w Path, hosts map[string]Host, all []Path) (x fault, bad bool) {
	x = fault{at: w.To, path: w}
	reaches := func(o Path) bool { return o.To == w.To && o.Control == Answered && !hosts[o.From].Worker }
	heard := slices.ContainsFunc(all, reaches) || hosts[w.To].Responded
	switch {
	case w.Control != Answered && hosts[w.To].DialOut:
		return classifySilence(w, heard, hosts, all), true
	case w.Control == Closed && !heard:
		x.kind = problem.DaemonStopped
	case w.Control != Answered && (w.Pings || w.Control == Closed || hosts[w.To].Refuses(Port{"tcp", hosts[w.To].Addr.Port()}, false)):
		x.kind = problem.ControlPort
	case w.Control != Answered && heard:
		x.kind = problem.HostsCut
	case w.Control != Answered:
		x.kind = problem.HostDown
	case w.Clone:
		x.kind, x.at = problem.Clone, w.From
	case w.Refused != "":
		x.kind = problem.MemberRefused
	case w.Gossip.lost():
		x.kind, x.outbound = problem.GossipPort, w.Gossip.BlockedOut
	case w.Tunnel.lost() && !w.Inside:
		x.kind, x.outbound = problem.TunnelPort, w.Tunnel.BlockedOut
		if own := hosts[w.From].DataPath.Addr(); w.Tunnel.Arrived && own.IsValid() && w.Tunnel.Source != own {
			x.kind, x.at = problem.AddressTranslated, w.From
		} else if w.Tunnel.RPFiltered {
			x.kind = problem.ReversePath
		}
	case w.Troubled(hosts[w.From], hosts[w.To]):
		x = classifyWireGuard(w, hosts, all)
	case w.PathMTU > 0 && w.PathMTU < w.MTU:
		x.kind = problem.PathMTU
	case w.BadChecksum:
		x.kind, x.at = problem.ChecksumOffload, w.From
	case w.BadSegmentation:
		x.kind, x.at = problem.SegmentationOffload, w.From
	default:
		return x, false
	}

	if x.outbound {
		x.at = w.From
	}

	arrived := x.kind == problem.TunnelPort && (x.wireGuard && w.Knock.Arrived || !x.wireGuard && w.Tunnel.Arrived)
	if p, is := x.port(hosts); is && !x.outbound && !arrived && !hosts[x.at].Refuses(p, false) {
		x.between, x.at = true, ""
	}
	return x, true
}

// classifySilence returns the fault of a path to a host that only dials out, and has no connection to From. It is that host which
// connects, so the cause lies on the way back or, if From only dials out too, on the way of either to the managers.
func classifySilence(w Path, heard bool, hosts map[string]Host, all []Path) fault {
	switch {
	case w.NoRelay: // it may well be running. On one LAN containers need no relay, and the relay's own fault is all there is to say.
		return fault{kind: problem.NoRelay, between: true, wireGuard: true, path: w, effect: w.Pings}
	case !heard && slices.ContainsFunc(all, func(o Path) bool { return o.To == w.To && o.Pings && !hosts[o.From].Worker }):
		return fault{kind: problem.DaemonStopped, at: w.To, path: w}
	case !heard:
		return fault{kind: problem.HostDown, at: w.To, path: w}
	}

	return fault{kind: problem.HostsCut, at: w.To, path: w, effect: slices.ContainsFunc(all, func(o Path) bool {
		needed := o.From == w.To && o.To == w.From || hosts[w.From].DialOut && (o.From == w.From || o.From == w.To)
		return needed && o.Control != Answered && !hosts[o.To].DialOut
	})}
}

// port returns the blocked port, if the fault is about one.
func (x fault) port(hosts map[string]Host) (p Port, is bool) {
	to := hosts[x.path.To]
	switch x.kind {
	case problem.ControlPort:
		return Port{"tcp", to.Addr.Port()}, true
	case problem.GossipPort:
		return Port{"udp", to.Addr.Port()}, true
	case problem.TunnelPort:
		if x.wireGuard {
			return Port{"udp", to.WireGuard.Port()}, true
		}
		return Port{"udp", to.DataPath.Port()}, true
	}
	return p, false
}

// dataPorts returns the ports on which the host takes containers' traffic: both while the switch to encryption is prepared.
func (h Host) dataPorts() (out []Port) {
	if !h.Encrypted {
		out = append(out, Port{"udp", h.DataPath.Port()})
	}
	if h.WireGuard.IsValid() {
		out = append(out, Port{"udp", h.WireGuard.Port()})
	}
	return out
}

// Refuses reports whether the host's firewall is known to drop incoming packets to p, or outgoing ones if out is set.
func (h Host) Refuses(p Port, out bool) bool {
	return slices.ContainsFunc(h.Refusals, func(r Refusal) bool { return r.Port == p && r.Out == out })
}

func (p Packets) lost() bool { return p.Tried && !p.Accepted }

// bottleneck returns the host with the most paths limited to the given size. It is most likely behind the narrow link.
// Among equals it is a worker, whose word counts against itself.
func bottleneck(paths []Path, hosts map[string]Host, size int) string {
	n := map[string]int{}
	for _, w := range paths {
		if w.PathMTU == size && w.PathMTU < w.MTU {
			n[w.From]++
			n[w.To]++
		}
	}
	names := slices.Sorted(maps.Keys(n))
	for _, name := range names {
		n[name] *= 2
		if hosts[name].Worker {
			n[name]++
		}
	}
	return slices.MaxFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(n[a], n[b]), cmp.Compare(b, a)) })
}

// onlyNarrow reports whether all paths that are limited to a size are one host's, while some path between others carries more.
func onlyNarrow(host string, paths []Path, size int) bool {
	others := slices.DeleteFunc(slices.Clone(paths), func(w Path) bool { return w.From == host || w.To == host })
	return slices.ContainsFunc(others, func(w Path) bool { return w.PathMTU > size }) &&
		!slices.ContainsFunc(others, func(w Path) bool { return w.PathMTU == size })
}
