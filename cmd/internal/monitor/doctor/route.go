package doctor

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/pkg/typo"
)

// Address is what a visitor types.
type Address struct{ Host, Path string }

func (a Address) String() string { return api.Route{Host: a.Host, Path: a.Path}.Name() }

// IsAddress reports whether a text is more like a URL than like SERVICE[:PORT].
func IsAddress(text string) bool { return strings.ContainsAny(text, "./[") }

// ParseAddress reads a URL, with or without its scheme, or a route's text. The port does not count.
func ParseAddress(text string) (Address, error) {
	text = text[:strings.IndexAny(text+"?", "?#,")]
	if !strings.Contains(text, "://") {
		text = "https://" + text
	}

	name, err := api.ParseRouteName(text)
	path := ""
	if u, bad := url.Parse(text); err != nil && bad == nil && u.Path != "" { // it has a path that no route could have
		name, err = api.ParseRouteName(u.Scheme + "://" + u.Host)
		path = u.EscapedPath()
	}
	if err != nil {
		return Address{}, err
	}

	host, _, _ := strings.Cut(name, "/")
	return Address{Host: strings.Trim(host, "[]"), Path: name[len(host):] + path}, nil
}

// RouteOf returns the route that gets the requests for an address: that of its name before a wildcard's, and then the longest path's.
func RouteOf(a Address, routes []api.RouteStatus) (best api.RouteStatus, found bool) {
	_, parent, _ := strings.Cut(a.Host, ".")
	for _, host := range []string{a.Host, "*." + parent} {
		for _, r := range routes {
			if r.Host == host && r.Shadowed == "" && strings.HasPrefix(a.Path+"/", r.Path+"/") && (!found || len(r.Path) > len(best.Path)) {
				best, found = r, true
			}
		}
		if found {
			break
		}
	}
	return best, found
}

// NoRoute is the finding for an address that no service has.
func NoRoute(a Address, routes []api.RouteStatus) []api.Finding {
	f := problem.NoRoute.New(a.String(), api.Finding{
		Cause: fmt.Sprintf("No service has a route for %s.", a),
		Advice: fmt.Sprintf("To add one, write x-routes: [%s:PORT] in the compose file, with the container's port, "+
			"or run `minictl service update --route-add %[1]s:PORT SERVICE`.", a),
	})

	if near, ok := nearestRoute(a.Host, routes); ok {
		f.Cause += fmt.Sprintf(" The nearest is %s, of %s.", near.Name(), near.Service)
		f.Cure = "minictl route ls"
	}
	return []api.Finding{f}
}

// nearestRoute returns a route of the same name, of one that is spelt alike, or of the name above or below.
func nearestRoute(host string, routes []api.RouteStatus) (api.RouteStatus, bool) {
	var names []string
	for _, r := range routes {
		names = append(names, r.Host)
	}

	alike := typo.Nearest(host, names)
	for _, near := range []func(string) bool{
		func(name string) bool { return name == host },
		func(name string) bool { return name == alike },
		func(name string) bool { return strings.HasSuffix(host, "."+name) || strings.HasSuffix(name, "."+host) },
	} {
		if i := slices.IndexFunc(names, near); i >= 0 {
			return routes[i], true
		}
	}
	return api.RouteStatus{}, false
}

// CheckShadow returns a finding if another service gets the route's requests.
func CheckShadow(r api.RouteStatus) []api.Finding {
	if r.Shadowed == "" {
		return nil
	}

	return []api.Finding{problem.RouteShadowed.New(r.Name()+" of "+r.Service, api.Finding{
		Cure:   "minictl service update --route-rm " + problem.Argument(r.Name()) + " " + r.Service,
		Cause:  fmt.Sprintf("%s and %s both have the route %s, and only %[1]s gets its requests.", r.Shadowed, r.Service, r.Name()),
		Advice: inFiles(r),
	})}
}

// CheckListener returns a finding unless a replica takes connections on the route's port.
func CheckListener(r api.RouteStatus, replica Container) []api.Finding {
	if !replica.Running || replica.Accepts(r.Port) {
		return nil
	}

	replica.Name = r.Service // all its replicas have one finding
	f := Trace{From: Container{Name: "the proxy"}, To: replica, Port: r.Port}.explainRefusal([]string{replica.Host})
	if problem.ListensOnLoopback.Is(f) {
		return []api.Finding{f}
	}

	var open []uint16
	for _, l := range replica.Listens {
		if !l.Addr().IsLoopback() && !slices.Contains(open, l.Port()) {
			open = append(open, l.Port())
		}
	}

	f.Advice, f.Cure = "", "minictl service logs "+r.Service
	if len(open) == 1 {
		right := r.Route
		right.Port = open[0]
		f.Advice = inFiles(r)
		f.Cure = fmt.Sprintf("minictl service update --route-add %s %s", problem.Argument(right.String()), r.Service)
	}
	return []api.Finding{f}
}

// inFiles is the advice that goes with a command that changes a route.
func inFiles(r api.RouteStatus) string {
	if r.Stack == "" {
		return ""
	}
	return fmt.Sprintf("Change x-routes in the files of %s as well, or its next deploy undoes this.", r.Stack)
}

// reasonOr ends a sentence with a reason, or with what stands in for none.
func reasonOr(why, otherwise string) string {
	return ": " + strings.TrimSuffix(cmp.Or(why, otherwise), ".") + "."
}

// Command is the one that examines a route.
func Command(r api.Route) string { return "minictl doctor " + problem.Argument(r.Name()) }
