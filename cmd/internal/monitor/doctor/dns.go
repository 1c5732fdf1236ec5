package doctor

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// Site is a route, and the hosts that should serve it.
type Site struct {
	Name    string // that is looked up
	Route   api.RouteStatus
	Self    string // the host that looks
	Proxies []Proxy
	Fronted bool // the operator has listed proxies in front of the cluster
}

// Record is one address of a name, and what answers there.
type Record struct {
	Addr          netip.Addr
	Plain, Secure Contact // at ports 80 and 443; Unreachable if the host that looks has no route

	// Asked is set if the proxies answer the name's challenge, and Passed if that answer came from port 80.
	Asked, Passed bool
	Serial        string // of the certificate on port 443
}

// Type returns A or AAAA.
func (r Record) Type() string {
	if r.Addr.Is6() {
		return "AAAA"
	}
	return "A"
}

// Owner returns the host that has an address.
func (s Site) Owner(a netip.Addr) (Proxy, bool) {
	i := slices.IndexFunc(s.Proxies, func(p Proxy) bool { return slices.Contains(p.Addrs, a) || a.IsLoopback() && p.Host == s.Self })
	if i < 0 {
		return Proxy{}, false
	}
	return s.Proxies[i], true
}

// NoRecord is the finding for a name without an address. failure is why the look-up has failed, if it has.
func (s Site) NoRecord(failure error) []api.Finding {
	f := problem.NoRecord.New(s.Name, api.Finding{
		Cause:  fmt.Sprintf("%s has no A or AAAA record, as %s sees it.", s.Name, s.Self),
		Advice: "Add one for each host that is to get visitors, with its public address.",
	})
	if failure != nil {
		f.Cause = fmt.Sprintf("%s cannot look up %s: %v.", s.Self, s.Name, failure)
		f.Advice = fmt.Sprintf("Check the name servers of the domain, and /etc/resolv.conf on %s.", s.Self)
	}
	if !s.Route.NeedsHTTPChallenge() {
		f.Severity, f.Advice = api.SeverityWarning, f.Advice+" No harm is done if only the visitors' machines know the name."
	}
	return []api.Finding{f}
}

// CheckRecord says where a record leads. With neither a verdict nor a finding, it cannot tell.
func (s Site) CheckRecord(r Record) (verdict string, out []api.Finding) {
	host, known := s.Owner(r.Addr)
	what := fmt.Sprintf("The %s record of %s points to %s", r.Type(), s.Name, r.Addr)
	var f api.Finding

	if known {
		verdict, f.Hosts = host.Host, []string{host.Host}
		s.explainHost(&f, r, host, what+" ("+host.Host+")")
	} else {
		s.explainStranger(&f, r, what)
		if s.ours(r) {
			verdict = "leads to the cluster, through a router or a proxy"
		}
	}

	if f.Code == "" {
		return verdict, nil
	}
	return "", []api.Finding{f}
}

// ours reports whether the answer proves that one of the cluster's proxies gave it.
func (s Site) ours(r Record) bool {
	return r.Passed || r.Serial != "" && s.Route.Certificate != nil && r.Serial == s.Route.Certificate.Serial
}

// closed names the ports that the route needs, and that do not answer.
func (s Site) closed(r Record) string {
	switch secure := s.Route.Plain || r.Secure == Answered; {
	case r.Plain == Answered && secure:
		return ""
	case secure:
		return "port 80"
	case r.Plain == Answered:
		return "port 443"
	}
	return "ports 80 and 443"
}

// explainHost describes a record with a host's address. What the host knows of its own ports is left to Proxy.Check.
func (s Site) explainHost(f *api.Finding, r Record, host Proxy, what string) {
	closed := s.closed(r)
	switch {
	case !host.Heard && closed != "":
		*f = problem.HostDown.New(host.Host, *f)
		f.Cause = what + ", which is down: some visitors wait or fail."
		f.Advice, f.Cure = "Start it, or remove the record.", "minictl doctor"
	case !host.Heard, !host.Wanted && s.ours(r) && closed == "": // its proxy outlives its daemon; or it has a load balancer
	case !host.Wanted:
		*f = problem.HostOptedOut.New(host.Host, *f)
		f.Cause = what + ", which has no proxy."
		f.Advice = fmt.Sprintf("Point it to another host, or have %s answer and give it the sites' keys, with `%s`. A witness never answers.",
			host.Host, api.ServeCommand(host.Host))
	case len(host.Check()) > 0, r.Plain == Unreachable && r.Addr.Is6():
	case closed != "":
		*f = problem.PortBlocked.New(host.Host, *f)
		f.Cause = fmt.Sprintf("%s, whose proxy runs, but %s cannot connect to its %s.", what, s.Self, closed)
		f.Advice = fmt.Sprintf("Open TCP %s in the provider's firewall, or forward them on the router.", closed)
		if host.Host == s.Self {
			f.Severity, f.Advice = api.SeverityWarning, f.Advice+hairpin
		}
	case r.Asked && !r.Passed && host.Routed, r.Serial != "" && !s.ours(r) && r.Serial != host.Serial:
		*f = problem.PortIntercepted.New(host.Host, *f)
		f.Cause = what + ", but something other than its proxy answers there."
		f.On, f.Cure = host.Host, "nft list ruleset | grep -E 'dnat|redirect'"
		f.Advice = "Look for a container that publishes port 80 or 443, or a router that forwards them elsewhere."
	}
}

const hairpin = " Some routers do not lead back in from inside, so try it from outside as well."

// explainStranger describes a record whose address no host has. A router, a load balancer or a CDN may.
func (s Site) explainStranger(f *api.Finding, r Record, what string) {
	closed := s.closed(r)
	f.Advice = "Correct or remove the record."
	switch {
	case s.ours(r) && closed != "":
		*f = problem.PortBlocked.New(r.Addr.String(), *f)
		f.Cause = fmt.Sprintf("%s, which leads to the cluster, but not on %s.", what, closed)
		f.Advice = fmt.Sprintf("Forward TCP %s as well, on the router or load balancer that has this address.", closed)
	case s.ours(r):
	case r.Plain != Answered && r.Secure != Answered:
		*f = problem.WrongRecord.New(s.Name, *f)
		f.Cause = fmt.Sprintf("%s, which is no host's address, and %s gets no answer there.", what, s.Self)
		f.Advice += " If a router or load balancer has that address, forward TCP ports 80 and 443."
		if r.Plain == Unreachable {
			f.Severity, f.Cause = api.SeverityWarning, fmt.Sprintf("%s, which is no host's address, and %s has no route there.", what, s.Self)
		} else if api.Public(r.Addr) && s.behindNAT() {
			f.Severity, f.Advice = api.SeverityWarning, f.Advice+hairpin
		}
	case r.Asked && r.Plain == Answered:
		*f = problem.WrongRecord.New(s.Name, *f)
		f.Cause = what + ", which is no host's address, and another server answers there."
		f.Advice += " If that is a CDN or a load balancer, have it pass /.well-known/acme-challenge/ on to port 80. " +
			"One that sends the PROXY protocol must be named with `minictl cluster update --trusted-proxy-add`."
	case r.Serial != "" && !s.Fronted:
		*f = problem.WrongRecord.New(s.Name, *f)
		f.Severity = api.SeverityWarning
		f.Cause = what + ", which is no host's address, and has a certificate that is not the cluster's."
		f.Advice += " If that is a CDN or a load balancer, name it with `minictl cluster update --trusted-proxy-add`."
	}
}

// behindNAT reports whether the host that looks lacks a public address.
func (s Site) behindNAT() bool {
	return !slices.ContainsFunc(s.Proxies, func(p Proxy) bool { return p.Host == s.Self && slices.ContainsFunc(p.Addrs, api.Public) })
}
