package certs

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ProbeResult says whether a domain name leads to this cluster. [Prober.Probe] finds that out by requesting an ACME
// challenge from each address of the name.
type ProbeResult struct {
	Name    string
	Err     error    // the error of the DNS lookup; nil if the lookup has shown that there is no record
	Answers []Answer // one for each A and AAAA record, sorted by address
}

// Answer is the result of the request to port 80 of one address.
type Answer struct {
	Addr    netip.Addr
	Outcome Outcome
	// RedirectedTo is the scheme and host to which port 80 has redirected the request, if it has.
	RedirectedTo string
}

// knownAddrs holds the addresses that the cluster can put a name to. Behind NAT, it lacks the hosts' public addresses.
type knownAddrs struct {
	hosts          map[netip.Addr]knownHost
	trustedProxies []netip.Prefix
}

type knownHost struct {
	name       string
	isDown     bool
	hasNoProxy bool
}

// Outcome classifies an Answer.
type Outcome int

// The possible outcomes.
const (
	Passed   Outcome = iota + 1 // a proxy of this cluster answered
	Foreign                     // some other server answered
	Refused                     // the connection was refused
	Silent                      // there was no answer in time
	Unrouted                    // this host has no route to the address, for example without IPv6; the CA may have one
)

// Passed reports whether the cluster answered at one address at least, and at every address that this host can try.
func (r ProbeResult) Passed() bool {
	hasFailure := r.hasOutcome(Foreign) || r.hasOutcome(Refused) || r.hasOutcome(Silent)
	return r.hasOutcome(Passed) && !hasFailure
}

// predictsFailure reports whether the CA's validation of the name would probably fail.
func (r ProbeResult) predictsFailure() bool {
	// Silent does not count: behind NAT without hairpinning, a host gets no answer from its own public address.
	return r.hasNoDNSRecord() || r.hasOutcome(Foreign) || r.hasOutcome(Refused)
}

func (r ProbeResult) hasNoDNSRecord() bool { return r.Err == nil && len(r.Answers) == 0 }

// hasOnlyPrivateAddrs reports whether the name has addresses, but none that a public CA would try.
func (r ProbeResult) hasOnlyPrivateAddrs() bool {
	isPublic := func(a Answer) bool { return api.Public(a.Addr) }
	return len(r.Answers) > 0 && !slices.ContainsFunc(r.Answers, isPublic)
}

func (r ProbeResult) hasOutcome(outcome Outcome) bool {
	return slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Outcome == outcome })
}

// problem tells the user what is wrong and what to do. It returns "" if the probe has passed.
func (r ProbeResult) problem(known knownAddrs) string {
	switch {
	case r.Err != nil:
		return fmt.Sprintf("%s cannot be looked up (%s): check its name servers", r.Name, r.Err)
	case r.hasNoDNSRecord():
		return r.Name + " has no A or AAAA record: add one with the public address of a host of the cluster"
	case r.Passed():
		return ""
	}

	var problems []string
	hasRoutableAddr := slices.ContainsFunc(r.Answers, func(a Answer) bool { return a.Outcome != Unrouted })
	for _, answer := range r.Answers {
		// An address that this host cannot try is mentioned only if there is no other.
		if answer.Outcome == Passed || (answer.Outcome == Unrouted && hasRoutableAddr) {
			continue
		}
		problems = append(problems, answer.problem(r.Name, known))
	}

	const maxShown = 2
	if omitted := len(problems) - maxShown; omitted > 0 {
		problems = append(problems[:maxShown], fmt.Sprintf("%d more of its addresses fail", omitted))
	}
	return strings.Join(problems, "; ")
}

// problem is like ProbeResult.problem, for one address of the domain name.
func (a Answer) problem(name string, known knownAddrs) string {
	recordType := "A"
	if a.Addr.Is6() {
		recordType = "AAAA"
	}
	prefix := fmt.Sprintf("the %s record of %s points to %s", recordType, name, a.Addr)

	host, isClusterHost := known.hosts[a.Addr]
	isTrustedProxy := slices.ContainsFunc(known.trustedProxies, func(p netip.Prefix) bool { return p.Contains(a.Addr) })
	switch {
	case a.Outcome == Passed:
		return ""
	case host.hasNoProxy:
		return fmt.Sprintf("%s (%s), which serves no routes: point the record to another host, or run `%s`",
			prefix, host.name, api.ServeCommand(host.name))
	case host.isDown:
		return fmt.Sprintf("%s (%s), which is down, and the CA may try only that address: start the host, or remove the record",
			prefix, host.name)
	case isClusterHost && a.Outcome == Foreign:
		return fmt.Sprintf("%s (%s), where another program answers on port 80: stop that, or move it to another port", prefix, host.name)
	case isClusterHost:
		return fmt.Sprintf("%s (%s), where port 80 is closed: open it in the firewall, and see `minictl doctor %s`", prefix, host.name, name)
	case a.RedirectedTo != "":
		return fmt.Sprintf("%s, which redirects the challenge to %.100s, where the cluster's answer does not come: if that is your CDN, "+
			"exempt %s from its redirects, or use DNS challenges; otherwise correct the record", prefix, a.RedirectedTo, challengePath)
	case isTrustedProxy:
		return fmt.Sprintf("%s, a trusted proxy: have it pass %s on to port 80 of the hosts, or use DNS challenges", prefix, challengePath)
	case a.Outcome == Foreign:
		return prefix + ", which is no host of the cluster, and another server answers there: correct or remove the record"
	default:
		return prefix + ", which is no host of the cluster as far as it knows: " +
			"correct or remove the record or, if a router has that address, forward its port 80"
	}
}
