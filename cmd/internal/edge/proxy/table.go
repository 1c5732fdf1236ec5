package proxy

import (
	"cmp"
	"crypto/tls"
	"log"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/minictl/minictl/cmd/internal/edge/wire"
)

// table is a wire.Table made ready for requests. It does not change, and hands what has state on to the next.
type table struct {
	wire.Table
	replaced chan struct{} // closed then

	routesByHost map[string][]*route // by name; the longest path first
	routes       map[string]*route   // by name and path
	services     map[string]*service
	upstreams    map[upstreamKey]*upstream
	certificates map[string]*certificate
	defaultIP    string // the first name that is an IP address and has a certificate
}

type route struct {
	wire.Route
	key        string
	segments   []string // of Path
	service    *service
	upstreams  []*upstream
	counts     *counts
	roundRobin *atomic.Uint32 // among equal replicas
}

type service struct {
	name    string
	waiting atomic.Int32 // requests
}

// upstreamKey has the service, since an address may pass from one to another between two tables.
type upstreamKey struct {
	service string
	addr    netip.AddrPort
}

type certificate struct {
	wire.Certificate
	parsed func() *tls.Certificate // at the first handshake; nil if it is broken
}

func (t *table) next(from wire.Table, dial dialFunc, problems *log.Logger) *table {
	n := &table{
		Table: from, replaced: make(chan struct{}),
		routesByHost: make(map[string][]*route, len(t.routesByHost)), routes: make(map[string]*route, len(from.Routes)),
		services: map[string]*service{}, upstreams: map[upstreamKey]*upstream{},
		certificates: make(map[string]*certificate, len(from.Certificates)),
	}

	for _, r := range from.Routes {
		if n.routes[r.Host+r.Path] == nil {
			n.addRoute(r, t, dial)
		}
	}
	for _, routes := range n.routesByHost {
		slices.SortFunc(routes, func(a, b *route) int { return len(b.segments) - len(a.segments) })
	}

	for name, c := range from.Certificates {
		if n.certificates[name] = t.certificates[name]; n.certificates[name] == nil || !n.certificates[name].Equal(c) {
			n.certificates[name] = newCertificate(name, c, problems)
		}
		if isIPAddress(name) && (n.defaultIP == "" || name < n.defaultIP) {
			n.defaultIP = name
		}
	}
	return n
}

func (t *table) addRoute(from wire.Route, old *table, dial dialFunc) {
	spec := t.Services[from.Service]
	r := &route{Route: from, key: from.Host + from.Path, segments: segmentsOf(from.Path)}
	t.routes[r.key], t.routesByHost[r.Host] = r, append(t.routesByHost[r.Host], r)

	if r.service = cmp.Or(t.services[r.Service], old.services[r.Service]); r.service == nil || r.service.name != spec.Name {
		r.service = &service{name: spec.Name}
	}
	t.services[r.Service] = r.service

	if before := old.routes[r.key]; before != nil && before.service.name == spec.Name {
		r.counts, r.roundRobin = before.counts, before.roundRobin
	} else {
		r.counts, r.roundRobin = newCounts(), new(atomic.Uint32)
	}

	if r.Redirect != "" {
		return
	}
	for _, each := range spec.Upstreams {
		key := upstreamKey{r.Service, netip.AddrPortFrom(each.Addr, cmp.Or(each.Ports[r.key], r.Port))}
		if t.upstreams[key] = cmp.Or(t.upstreams[key], old.upstreams[key]); t.upstreams[key] == nil {
			t.upstreams[key] = newUpstream(key.addr, dial)
		}
		r.upstreams = append(r.upstreams, t.upstreams[key])
	}
}

func newCertificate(name string, c wire.Certificate, problems *log.Logger) *certificate {
	return &certificate{c, sync.OnceValue(func() *tls.Certificate {
		pair, err := tls.X509KeyPair(c.Chain, c.Key)
		if err != nil {
			problems.Printf("the certificate of %s is unusable: %v", name, err)
			return nil
		}
		pair.Leaf = nil // a handshake does not need it
		return &pair
	})}
}

// routesFor returns the routes of a name, and then those of its wildcard.
func (t *table) routesFor(name string) []*route {
	own, shared := t.routesByHost[name], t.routesByHost[wildcardOf(name)]
	switch {
	case len(shared) == 0:
		return own
	case len(own) == 0:
		return shared
	}
	return slices.Concat(own, shared)
}

// certificateFor returns nil if a name has none.
func (t *table) certificateFor(name string) *tls.Certificate {
	if c := t.certificates[name]; c != nil && c.parsed() != nil {
		return c.parsed()
	}
	if c := t.certificates[wildcardOf(name)]; c != nil {
		return c.parsed()
	}
	return nil
}

// certificateForHello returns the certificate for a handshake. Without one, crypto/tls says that it does not know the name.
func (t *table) certificateForHello(hello *tls.ClientHelloInfo) *tls.Certificate {
	if hello.ServerName != "" {
		return t.certificateFor(normalizeHost(hello.ServerName))
	}

	// A client does not say which address it has called, and behind NAT that is not this host's.
	if c := t.certificateFor(addrOf(hello.Conn.LocalAddr()).String()); c != nil {
		return c
	}
	return t.certificateFor(t.defaultIP)
}

// acmeResponse returns the answer to an ACME server's request, or "" if that is none.
func (t *table) acmeResponse(name, path string) string {
	const base64url = letters + digits + "-_"

	token, ok := strings.CutPrefix(path, "/.well-known/acme-challenge/")
	if !ok || len(token) < 22 || len(token) > 128 || !consistsOf(token, base64url) { // RFC 8555 asks for 128 bits or more
		return ""
	}
	if t.Thumbprint == "" || !slices.ContainsFunc(t.routesByHost[name], func(r *route) bool { return r.ACME }) {
		return ""
	}
	return token + "." + t.Thumbprint
}

func (t *table) isTrustedProxy(addr netip.Addr) bool {
	return slices.ContainsFunc(t.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}
