package routing

import (
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/shellword"
)

// maxHops is how many redirects a browser follows.
const maxHops = 20

// Conflict is a reason why a service cannot have its routes or ports while another service has its own.
type Conflict struct {
	Other string // the conflicting service, which may be the service itself
	Text  string // says what to do
	Taken string // the name of the route, if both have it
}

// InOneFile is Text for a service that is deployed together with the other.
func (c Conflict) InOneFile(service string) string {
	if c.Taken == "" {
		return c.Text
	}
	return fmt.Sprintf("%s and %s both have the route %s: keep it for one, or give one a path; %s: !reset [] drops those that it inherits",
		c.Other, service, c.Taken, Key)
}

// serviceRoute is a route of a service.
type serviceRoute struct {
	api.Route
	service string
	stack   string // empty for a service outside of stacks
}

func routeOf(spec swarm.ServiceSpec, r api.Route) serviceRoute {
	return serviceRoute{Route: r, service: spec.Name, stack: spec.Labels[api.LabelStack]}
}

// Table has the routes of several services by host. Making one parses all of them, so many look-ups should share it.
type Table map[string][]serviceRoute

// TableOf returns the table of some services.
func TableOf(specs ...swarm.ServiceSpec) Table {
	t := Table{}
	for _, spec := range specs {
		for _, r := range Of(spec) {
			t[r.Host] = append(t[r.Host], routeOf(spec, r))
		}
	}
	return t
}

// match returns the route that gets a request, or the zero value.
func (t Table) match(host, path string) (best serviceRoute) {
	for _, entry := range t[host] {
		if strings.HasPrefix(path+"/", entry.Path+"/") && (best.Host == "" || len(entry.Path) > len(best.Path)) {
			best = entry
		}
	}

	// Fall back to the routes of the wildcard name.
	first, parent, _ := strings.Cut(host, ".")
	if best.Host == "" && first != "*" {
		return t.match("*."+parent, path)
	}
	return best
}

// Serving returns the route that gets the requests for a host name and path, and the stack of its service.
func (t Table) Serving(host, path string) (route api.Route, stack string, isServed bool) {
	best := t.match(host, path)
	return best.Route, best.stack, best.Host != ""
}

// loop returns the redirects that a request for a route would follow without end, or nil.
func (t Table) loop(from serviceRoute) []serviceRoute {
	var chain []serviceRoute
	for entry := from; entry.Redirect != ""; entry = t.match(entry.Redirect, from.Path) {
		if slices.Contains(chain, entry) || len(chain) == maxHops {
			return chain
		}
		chain = append(chain, entry)
	}
	return nil
}

// loops returns the redirect loops that involve a service. A loop is listed once for each route that leads into it.
func (t Table) loops(service string) (all [][]serviceRoute) {
	for _, uses := range t {
		for _, entry := range uses {
			chain := t.loop(entry)
			if slices.ContainsFunc(chain, func(entry serviceRoute) bool { return entry.service == service }) {
				all = append(all, chain)
			}
		}
	}

	slices.SortFunc(all, func(a, b []serviceRoute) int { return strings.Compare(a[0].Name(), b[0].Name()) })
	return all
}

// Conflicts lists the conflicts of a service's routes and published ports with the other services, and with themselves.
func Conflicts(spec swarm.ServiceSpec, others []swarm.ServiceSpec) (out []Conflict) {
	routes := Of(spec)
	for _, other := range append(slices.Clip(others), spec) {
		if EdgePort(other, swarm.PortConfigPublishModeIngress) != 0 && len(routes) > 0 {
			out = append(out, Conflict{Other: other.Name, Text: portTakenText(other, routeOf(spec, routes[0]))})
		}
	}
	if EdgePort(spec, swarm.PortConfigPublishModeIngress) != 0 && len(routes) == 0 {
		// The cure is the same for all routes. One of another stack comes first, because no prune would remove that.
		routed := slices.DeleteFunc(slices.Clone(others), func(other swarm.ServiceSpec) bool { return len(Of(other)) == 0 })
		isOfOtherStack := func(other swarm.ServiceSpec) bool { return other.Labels[api.LabelStack] != spec.Labels[api.LabelStack] }
		if len(routed) > 0 {
			other := routed[max(0, slices.IndexFunc(routed, isOfOtherStack))]
			out = append(out, Conflict{Other: other.Name, Text: portTakenText(spec, routeOf(other, Of(other)[0]))})
		}
	}
	if len(routes) == 0 {
		return out
	}

	t := TableOf(others...)
	for _, r := range routes {
		own := routeOf(spec, r)
		sameHost := t[r.Host]
		hasSamePath := func(entry serviceRoute) bool { return entry.Path == r.Path }
		hasOtherCertificate := func(entry serviceRoute) bool { return withCertificateOf(entry.Route, r) != entry.Route }
		if i := slices.IndexFunc(sameHost, hasSamePath); i >= 0 {
			out = append(out, Conflict{Other: sameHost[i].service, Text: nameTakenText(own, sameHost[i]), Taken: r.Name()})
		} else if i := slices.IndexFunc(sameHost, hasOtherCertificate); i >= 0 {
			out = append(out, Conflict{Other: sameHost[i].service, Text: certificateMismatchText(own, sameHost[i])})
		}
		t[r.Host] = append(sameHost, own)
	}

	if loops := t.loops(spec.Name); len(loops) > 0 {
		out = append(out, redirectLoopConflict(spec.Name, loops[0]))
	}
	return out
}

// RoutesKept returns the routes that a service keeps if its conflicts with another service are resolved in favour of that
// service. A kept route that shares a host name with the other service takes over that service's certificate.
func RoutesKept(spec, to swarm.ServiceSpec) (kept []api.Route) {
	if EdgePort(to, swarm.PortConfigPublishModeIngress) != 0 {
		return nil
	}

	theirs := TableOf(to)
	for _, r := range Of(spec) {
		switch sameHost := theirs[r.Host]; {
		case len(sameHost) == 0:
			kept = append(kept, r)
		case !slices.ContainsFunc(sameHost, func(entry serviceRoute) bool { return entry.Path == r.Path }):
			kept = append(kept, withCertificateOf(r, sameHost[0].Route))
		}
	}

	for _, chain := range TableOf(to, With(spec, kept)).loops(to.Name) {
		kept = slices.DeleteFunc(kept, func(r api.Route) bool { return slices.Contains(chain, routeOf(spec, r)) })
	}
	return kept
}

// CanServeDuringHandover reports whether a service can go on serving the routes that it would yield to another, while the other
// service has those routes too.
func CanServeDuringHandover(spec, to swarm.ServiceSpec) bool {
	kept := RoutesKept(spec, to)
	theirs := TableOf(to)
	for _, r := range Of(spec) {
		isEquivalent := func(entry serviceRoute) bool {
			return entry.Path == r.Path && entry.Redirect == r.Redirect && withCertificateOf(r, entry.Route) == r
		}
		if !slices.ContainsFunc(theirs[r.Host], isEquivalent) && !slices.Contains(kept, r) {
			return false
		}
	}
	return true
}

// withCertificateOf returns a route with the certificate of another, or with none if that is plain.
func withCertificateOf(r, o api.Route) api.Route {
	r.Plain = o.Plain
	r.Issuer = o.Issuer
	r.Cert = o.Cert
	r.Key = o.Key
	return r
}

func portTakenText(publisher swarm.ServiceSpec, entry serviceRoute) string {
	port := edgePortConfig(publisher, swarm.PortConfigPublishModeIngress)
	return fmt.Sprintf("service %s publishes port %d on all hosts, which need it for the route %s of %s.\n"+
		"Replace the port by a route to the port that the container listens on, as in:\n"+
		"    x-routes: [app.example.com:%d]",
		publisher.Name, port.PublishedPort, entry.Name(), entry.service, port.TargetPort)
}

func nameTakenText(own, other serviceRoute) string {
	if other.stack != "" && other.stack != own.stack {
		// Taking the route from that stack would send its visitors to other data, and its next deploy would fail.
		return fmt.Sprintf("the route %s of %s is already in use by service %s of stack %s: choose another name",
			own.Name(), own.service, other.service, other.stack)
	}
	return fmt.Sprintf("the route %s of %s is already in use by service %s: choose another name or path, or remove it there first with "+
		"\"minictl service update --route-rm %s %[3]s\"", own.Name(), own.service, other.service, shellword.Quote(own.Name()))
}

func certificateMismatchText(own, other serviceRoute) string {
	advice := "has one certificate: give both the same issuer= or cert="
	if own.Plain != other.Plain {
		advice = "is served either over HTTPS or not: write http:// in both, or in neither"
	}
	return fmt.Sprintf("the routes %s of %s and %s of %s differ, but %s %s",
		own.Route, own.service, other.Route, other.service, own.Host, advice)
}

func redirectLoopConflict(service string, chain []serviceRoute) Conflict {
	c := Conflict{Other: service}
	steps := make([]string, len(chain))
	for i, entry := range chain {
		steps[i] = fmt.Sprintf("%s of %s", entry.Route, entry.service)
		if entry.service != service {
			c.Other = entry.service
		}
	}

	c.Text = "these redirects never reach a replica: " + strings.Join(steps, ", then ") + ": let the last name lead to a port"
	return c
}
