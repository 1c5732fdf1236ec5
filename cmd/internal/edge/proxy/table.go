package proxy

import (
	"cmp"
	"log"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// table is the routing table: the daemon's wire.Table, indexed for lookups. A table is immutable, so requests read it
// without a lock. State such as connection pools and counters is behind pointers, which the next table takes over.
type table struct {
	wire.Table
	replaced chan struct{} // closed when a newer table is in use

	routesByHost map[string][]*route // longest path first
	routes       map[string]*route   // by route.key
	services     map[string]*service // by service ID
	upstreams    map[upstreamKey]*upstream
	certificates map[string]*certificate // by host name
	errorPages   map[string]*errorPage   // by the keys of Pages
	defaultIP    string                  // the first IP address, in string order, that has a certificate
}

// route is a wire.Route with its service and upstreams resolved.
type route struct {
	wire.Route
	key        string   // Host+Path
	segments   []string // the decoded segments of Path
	service    *service
	upstreams  []*upstream
	replicas   []wire.Upstream // what the daemon says of each of upstreams, in the same order
	counts     *counts
	roundRobin *atomic.Uint32 // breaks ties between equally loaded upstreams

	foldedPath    string // see foldPath
	allowed       []netip.Prefix
	allowsPrivate bool
	headers       http.Header
	cookie        stickyCookie
}

// service is the state that all routes to one service share.
type service struct {
	name    string
	waiting atomic.Int32 // the number of requests in waitForUpstream

	earlyUploads chan struct{} // a semaphore: see upload.go
}

// upstreamKey identifies an upstream across tables. The address alone would not, because an address can pass from one
// service to another between two tables.
type upstreamKey struct {
	service string
	addr    netip.AddrPort
}

// newTable indexes config. It takes over the state of everything that the old table has too.
func newTable(config wire.Table, old *table, dial dialFunc, errorLog *log.Logger) *table {
	t := &table{
		Table:        config,
		replaced:     make(chan struct{}),
		routesByHost: make(map[string][]*route, len(old.routesByHost)),
		routes:       make(map[string]*route, len(config.Routes)),
		services:     map[string]*service{},
		upstreams:    map[upstreamKey]*upstream{},
		certificates: make(map[string]*certificate, len(config.Certificates)),
		errorPages:   map[string]*errorPage{},
	}

	for _, r := range config.Routes {
		if t.routes[r.Host+r.Path] == nil { // among duplicates, the first route wins
			t.addRoute(r, old, dial)
		}
	}
	for _, routes := range t.routesByHost {
		slices.SortFunc(routes, func(a, b *route) int { return len(b.segments) - len(a.segments) })
	}

	for name, body := range config.Pages {
		t.errorPages[name] = newErrorPage(body)
	}

	for host, pem := range config.Certificates {
		cert := old.certificates[host]
		if cert == nil || !cert.Equal(pem) {
			cert = newCertificate(host, pem, errorLog)
		}
		t.certificates[host] = cert

		if isIPAddress(host) && (t.defaultIP == "" || host < t.defaultIP) {
			t.defaultIP = host
		}
	}
	return t
}

// addRoute adds a route, with its service and upstreams, to a table that is being built.
func (t *table) addRoute(config wire.Route, old *table, dial dialFunc) {
	r := &route{Route: config, key: config.Host + config.Path, segments: segmentsOf(config.Path)}
	r.foldedPath, _ = foldPath(r.Path) // after an error, the route's restrictions cover all paths
	r.allowed, r.allowsPrivate = parseAllowed(r.Allow)
	r.headers = parseHeaders(r.Headers)
	t.routes[r.key] = r
	t.routesByHost[r.Host] = append(t.routesByHost[r.Host], r)

	serviceConfig := t.Services[r.Service]
	r.service = cmp.Or(t.services[r.Service], old.services[r.Service])
	if r.service == nil || r.service.name != serviceConfig.Name {
		r.service = &service{name: serviceConfig.Name, earlyUploads: make(chan struct{}, maxEarlyUploads)}
	}
	t.services[r.Service] = r.service

	// Metrics are reported under the service's name, so they start over when the route moves to another service.
	if oldRoute := old.routes[r.key]; oldRoute != nil && oldRoute.service.name == serviceConfig.Name {
		r.counts = oldRoute.counts
		r.roundRobin = oldRoute.roundRobin
	} else {
		r.counts = newCounts()
		r.roundRobin = new(atomic.Uint32)
	}

	if r.Redirect != "" {
		return
	}
	r.replicas = serviceConfig.Upstreams
	for _, upstreamConfig := range serviceConfig.Upstreams {
		port := cmp.Or(upstreamConfig.Ports[r.key], r.Port)
		key := upstreamKey{service: r.Service, addr: netip.AddrPortFrom(upstreamConfig.Addr, port)}
		u := cmp.Or(t.upstreams[key], old.upstreams[key])
		if u == nil {
			u = newUpstream(key.addr, dial)
		}
		t.upstreams[key] = u
		r.upstreams = append(r.upstreams, u)
	}
	if r.Sticky {
		r.cookie = newStickyCookie(r)
	}
}

// routesFor returns the routes for exactly this host name, followed by the routes of the wildcard that covers it.
func (t *table) routesFor(host string) []*route {
	exact := t.routesByHost[host]
	wildcard := t.routesByHost[wildcardOf(host)]
	switch {
	case len(wildcard) == 0:
		return exact
	case len(exact) == 0:
		return wildcard
	}
	return slices.Concat(exact, wildcard)
}

func (t *table) isTrustedProxy(addr netip.Addr) bool {
	return slices.ContainsFunc(t.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}
