package doctor

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// Limits on the lists in a worker's reports.
const (
	maxProblems = 16
	maxSockets  = 256
)

// ForWorker returns what a worker may know of another host: what bears on the path between the two.
func (h Host) ForWorker() Host {
	return Host{
		Name: h.Name, Responded: h.Responded, Addr: h.Addr, DataPath: h.DataPath, Witness: h.Witness, MTU: h.MTU, Device: h.Device,
		Refusals: h.Refusals, NoTunnel: h.NoTunnel, DialOut: h.DialOut, WireGuard: h.WireGuard, Encrypted: h.Encrypted,
	}
}

// FromWorker returns what counts of a worker's report. Its name and addresses are those of known, the cluster's record of it.
// The cures are written here, so no command of the worker's is passed on.
func (h Host) FromWorker(known Host) Host {
	out := known
	out.Worker, out.Responded, out.NoForward, out.NoLeader = true, h.Responded, h.NoForward, h.NoLeader
	out.Encrypted, out.Fault = h.Encrypted, untrusted.Quote(h.Fault)
	out.MTU, out.Device = min(max(h.MTU, 0), 1<<16), untrusted.Word(h.Device)
	if h.NoTunnel == problem.TunnelPortInUse.Code || h.NoTunnel == problem.KernelModule.Code {
		out.NoTunnel = h.NoTunnel
	}

	word := untrusted.Word
	for _, r := range untrusted.First(h.Refusals, maxProblems) {
		r.Firewall, r.Family, r.Table, r.Chain, r.Port.Proto = word(r.Firewall), word(r.Family), word(r.Table), word(r.Chain), word(r.Port.Proto)
		out.Refusals = append(out.Refusals, r)
	}
	for _, o := range untrusted.First(h.Overlaps, maxProblems) {
		out.Overlaps = append(out.Overlaps, Overlap{word(o.Network), o.Subnet, o.Route})
	}
	for _, o := range untrusted.First(h.OffNetworks, maxProblems) {
		out.OffNetworks = append(out.OffNetworks, Overlap{word(o.Network), o.Subnet, o.Route})
	}
	for _, t := range untrusted.First(h.Transit, maxProblems) {
		out.Transit = append(out.Transit, Transit{word(t.From), word(t.To), t.IPv6})
	}
	for _, r := range untrusted.First(h.MetadataRefusals, maxProblems) {
		out.MetadataRefusals = append(out.MetadataRefusals, MetadataRefusal{word(r.Container), word(r.Service)})
	}

	if len(h.Plugins) > 0 {
		out.Plugins = map[string]string{}
	}
	for _, network := range untrusted.First(slices.Sorted(maps.Keys(h.Plugins)), maxProblems) {
		out.Plugins[word(network)] = untrusted.Quote(h.Plugins[network])
	}

	if len(h.Obstacles) > 0 {
		cause := fmt.Sprintf("the worker %s reports that its firewall drops its containers' traffic; doctor has the fix there", known.Name)
		out.Obstacles = []Obstacle{{Cause: cause, Cure: "minictl doctor"}}
	}
	return out
}

// FromWorker returns what counts of a worker's survey: its own report, and one path from it to each of the others.
func (f Facts) FromWorker(worker Host, others []Host) Facts {
	if len(f.Hosts) == 0 {
		return Facts{}
	}

	out := Facts{Hosts: []Host{f.Hosts[0].FromWorker(worker)}}
	for _, to := range others {
		i := slices.IndexFunc(f.Paths, func(w Path) bool { return w.From == worker.Name && w.To == to.Name })
		if i < 0 {
			continue
		}

		w := f.Paths[i]
		w.Refused, w.WatchError = untrusted.Quote(w.Refused), untrusted.Quote(w.WatchError)
		w.Gossip.Source, w.Tunnel.Source = netip.Addr{}, w.Tunnel.Source.WithZone("") // a zone is free text
		w.Knock.Source, w.Measured = netip.Addr{}, untrusted.Path(w.Measured)
		out.Hosts, out.Paths = append(out.Hosts, to), append(out.Paths, w)
	}
	return out
}

// FromWorker returns what counts of a worker's description of its container.
func (c Container) FromWorker(worker string) Container {
	out := Container{Name: untrusted.Word(c.Name), Host: worker, Running: c.Running, Task: c.Task, Nameserver: c.Nameserver.WithZone("")}
	out.Stack = untrusted.Word(c.Stack)
	for _, p := range untrusted.First(c.Endpoints, maxSockets) {
		p.Network, p.ID, p.Addr = untrusted.Word(p.Network), untrusted.Word(p.ID), p.Addr.WithZone("")
		p.Plugin = untrusted.Word(p.Plugin)
		p.Hubs = slices.Clone(untrusted.First(p.Hubs, maxProblems))
		for i, hub := range p.Hubs {
			p.Hubs[i] = untrusted.Word(hub)
		}
		out.Endpoints = append(out.Endpoints, p)
	}
	for _, l := range untrusted.First(c.Listens, maxSockets) {
		out.Listens = append(out.Listens, netip.AddrPortFrom(l.Addr().WithZone(""), l.Port()))
	}
	return out
}

// FromWorker returns what counts of an attempt that a worker made.
func (a Attempt) FromWorker() Attempt {
	out := Attempt{Row: untrusted.Quote(a.Row), Pings: a.Pings, Contact: a.Contact, Twin: a.Twin}
	for _, found := range untrusted.First(a.Found, maxSockets) {
		out.Found = append(out.Found, found.WithZone(""))
	}

	if a.Bridged.Cause != "" {
		out.Bridged = Obstacle{Cause: "a rule that doctor names there", Cure: "minictl doctor"}
	}
	return out
}

// hearsay reports whether only a worker's word speaks against the host that a fault of one path blames.
func (x fault) hearsay(hosts map[string]Host) bool {
	if x.kind == problem.PathMTU && x.path.Inside { // the cure changes every host
		return x.path.PathMTU < api.MinWorkerMTU && (hosts[x.path.From].Worker || hosts[x.path.To].Worker)
	}

	otherWorker := func(name string) bool { return name != x.at && hosts[name].Worker }
	if x.between || !otherWorker(x.path.From) && !otherWorker(x.path.To) {
		return false
	}

	p, blocked := x.port(hosts)
	admitted := x.outbound || blocked && hosts[x.at].Refuses(p, false) // by the blamed host itself
	return !admitted
}

// attribute takes the cure out of a finding that rests on workers' word, with which they could have another host changed.
func (x fault) attribute(f *api.Finding, hosts map[string]Host) {
	if x.kind == problem.PathMTU && x.path.Inside {
		x.at = "the cluster"
	}

	workers := slices.DeleteFunc(sorted(slices.Concat(x.from, x.to)), func(name string) bool { return name == x.at || !hosts[name].Worker })
	f.On, f.Cure, f.Undo = "", "", ""
	f.Advice = fmt.Sprintf("Only workers say so (%s), so doctor prints no command for %s. The manual lists the fix for %s.",
		strings.Join(workers, ", "), x.at, x.kind.Code)
}

// AskManager is the finding for a request that needs more than a worker knows. why is a sentence.
func AskManager(req api.DoctorRequest, why, manager string) api.Finding {
	return problem.AskManager.New("", api.Finding{
		Cause: why + " This host is a worker and cannot look into the others.",
		On:    manager, Cure: strings.Join(strings.Fields("minictl doctor "+req.From+" "+problem.Argument(req.To)), " "),
	})
}

// ClosedNetwork is the finding for a worker's own container on a network that is closed to those. It has no Undo, so that
// --fix does not open the network.
func ClosedNetwork(network string, c Container, manager string) []api.Finding {
	return []api.Finding{problem.NetworkClosed.New(network, api.Finding{
		Hosts: []string{c.Host},
		Cause: fmt.Sprintf("Network %s is closed to workers' own containers, so %s on the worker %s is cut off from the other hosts.",
			network, c.Name, c.Host),
		Advice: fmt.Sprintf("Run %s on a manager or as a service, or open the network to all workers.", c.Name),
		On:     manager, Cure: "minictl network update --workers=true " + network,
	})}
}

// OnWorker adapts a finding to a reader on a worker, which refuses the managers' commands, and whose state ages without a leader.
func OnWorker(f api.Finding, manager string, hasLeader bool) api.Finding {
	// Of what a worker can find, these are cured on a service or in the cluster's settings, unless the cure names its host.
	needsManager := problem.IsAny(f,
		problem.NoService, problem.NoReplica, problem.NotPublished, problem.PlainTextRefused, problem.Unencrypted, problem.PathMTU,
		problem.NetworkHub)
	if needsManager && f.Cure != "" && f.On == "" {
		f.On = manager
	}

	if !hasLeader && (problem.NoReplica.Is(f) || problem.NoService.Is(f)) {
		f.Cause += " But this worker has lost contact with the leader: replicas started since are unknown here until it reaches a manager."
	}
	return f
}
