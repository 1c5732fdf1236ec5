package overview

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/host/quorum/summary"
)

// Pair is the path between two hosts that run containers.
type Pair struct {
	A, B Host // in the order of their names
	api.Path
}

// Pairs returns the pairs of live hosts whose path is known. Both ends measure round trips, so one end's word is enough: that of
// a manager if there is one, else that of the end that sees more loss.
func (v View) Pairs() []Pair {
	var out []Pair
	for i, a := range v.Hosts {
		for _, b := range v.Hosts[i+1:] {
			if !a.Up() || !b.Up() {
				continue
			}

			p, forth := v.path(a, b)
			back, ok := v.path(b, a)
			if ok && (!forth || a.Worker && !b.Worker || a.Worker == b.Worker && back.Loss > p.Loss) {
				p = back
			}
			if forth || ok {
				out = append(out, Pair{a, b, p})
			}
		}
	}
	return out
}

// path returns what one host says of its path to another.
func (v View) path(from, to Host) (p api.Path, ok bool) {
	switch {
	case from.ID == v.Status.Self && to.Path != nil:
		return *to.Path, true
	case from.Report != nil && from.Silent == "":
		p, ok = from.Report.Paths[to.ID]
	}
	return p, ok
}

// findPathFaults adds what is wrong with the paths between the hosts, and with their encryption.
func findPathFaults(v View, add func(api.Finding)) {
	if v.Status.State != "cluster" {
		return
	}

	public := names(v.Hosts, func(h Host) bool {
		addr, _ := netip.ParseAddr(h.DataPathAddr)
		return api.Public(addr)
	})
	switch {
	case len(public) == 0:
	case v.Status.PrivateOnly:
		add(problem.PlainTextRefused.New("", api.Finding{
			Hosts: public,
			Cause: fmt.Sprintf("%s a public address, and the cluster is not encrypted: containers there are cut off from the other hosts.",
				subject(public, "has", "have")),
			Advice: "Open UDP port 7947 between the hosts first. `minictl cluster update --encrypt=false` allows plain text instead.",
		}))
	case v.Status.Encryption == "":
		add(summary.UnencryptedAt(public))
	}

	if slow := names(v.Hosts, func(h Host) bool { return h.encrypts() && h.Tunnel.Userspace }); len(slow) > 0 {
		add(problem.UserspaceWireGuard.New("", api.Finding{
			Hosts: slow,
			Cause: fmt.Sprintf("%s with wireguard-go, which is several times slower than the WireGuard in Linux 5.6 and later.",
				subject(slow, "encrypts", "encrypt")),
		}))
	}

	if f, ok := unfinished(v); ok {
		add(f)
	}
	findBrokenPairs(v, add)
}

// unfinished describes a switch to encryption that some host has not completed.
func unfinished(v View) (api.Finding, bool) {
	lagging := names(v.Hosts, func(h Host) bool { return !h.encrypts() })
	if v.Status.Encryption == "" || len(lagging) == 0 {
		return api.Finding{}, false
	}

	f := problem.EncryptionUnfinished.New("", api.Finding{})
	if slices.ContainsFunc(v.Hosts, Host.encrypts) {
		f.Hosts = lagging
		f.Cause = fmt.Sprintf("The switch to encryption waits for %s, whose containers are cut off from the other hosts until then.", list(lagging))
		return f, true
	}

	var whom []string
	waits := func(why string, is func(Host) bool) {
		if hosts := names(v.Hosts, func(h Host) bool { return is(h) && !slices.Contains(f.Hosts, h.Name) }); len(hosts) > 0 {
			f.Hosts, whom = append(f.Hosts, hosts...), append(whom, list(hosts)+" ("+why+")")
		}
	}
	waits("down", func(h Host) bool { return !h.Up() })
	waits("no tunnel yet", func(h Host) bool { return h.Tunnel == nil })
	waits("no answer through the tunnel", func(h Host) bool { return h.Tunnel != nil && h.Tunnel.Silent })
	if len(whom) == 0 {
		whom = []string{"every host to reach every other through the tunnel"}
	}

	f.Cause = fmt.Sprintf("Containers' traffic is not encrypted yet: the switch waits for %s.", strings.Join(whom, " and for "))
	return f, true
}

// findBrokenPairs adds the pairs of live hosts whose tunnel does not work. A host that has lost many gets one finding.
func findBrokenPairs(v View, add func(api.Finding)) {
	relays := names(v.Hosts, func(h Host) bool { return h.Up() && h.Relays })

	lost, stranded := map[string][]string{}, map[string]bool{}
	for _, p := range v.Pairs() {
		switch a, b := p.A.Name, p.B.Name; {
		case !p.Down || !p.A.encrypts() || !p.B.encrypts(): // an unfinished switch has its own finding
		case p.A.DialOut && p.B.DialOut && len(relays) == 0:
			stranded[a], stranded[b] = true, true
		default:
			lost[a], lost[b] = append(lost[a], b), append(lost[b], a)
		}
	}

	if hosts := slices.Sorted(maps.Keys(stranded)); len(hosts) > 0 {
		cause, advice := api.NoRelay(list(hosts))
		add(problem.RelayLost.New("", api.Finding{Hosts: hosts, DownHosts: v.downManagers(), Cause: cause, Advice: advice}))
	}

	for len(lost) > 0 {
		worst := slices.MaxFunc(slices.Sorted(maps.Keys(lost)), func(a, b string) int { return len(lost[a]) - len(lost[b]) })
		others := lost[worst]
		add(problem.NoPath.New(worst, api.Finding{
			Hosts: append([]string{worst}, others...),
			Cause: fmt.Sprintf("Containers on %s cannot reach those on %s: no path through the tunnel works.", worst, list(others)),
		}))

		delete(lost, worst)
		for _, name := range others {
			if lost[name] = slices.DeleteFunc(lost[name], func(o string) bool { return o == worst }); len(lost[name]) == 0 {
				delete(lost, name)
			}
		}
	}
}

func (h Host) encrypts() bool { return h.Tunnel != nil && h.Tunnel.Encrypted }

// names returns the hosts that run containers and match.
func names(hosts []Host, match func(Host) bool) (out []string) {
	for _, h := range hosts {
		if !h.Witness() && match(h) {
			out = append(out, h.Name)
		}
	}
	return out
}

// maxNamed is how many hosts a sentence names.
const maxNamed = 6

// list joins names as in "a, b and c".
func list(names []string) string {
	if len(names) > maxNamed {
		names = append(slices.Clone(names[:maxNamed-1]), fmt.Sprintf("%d more hosts", len(names)-maxNamed+1))
	}

	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

// subject returns a list of names and the verb that agrees with it.
func subject(names []string, one, many string) string {
	if len(names) == 1 {
		return names[0] + " " + one
	}
	return list(names) + " " + many
}
