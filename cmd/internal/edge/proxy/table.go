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

	sites        map[string][]*route // by name; the longest path first
	routes       map[string]*route   // by name and path
	services     map[string]*service
	replicas     map[replicaKey]*replica
	certificates map[string]*certificate
	address      string // the first name that is an IP address and has a certificate
}

type route struct {
	wire.Route
	key      string
	segments []string // of Path
	service  *service
	replicas []*replica
	counts   *counts
	turn     *atomic.Uint32 // among equal replicas
}

type service struct {
	name    string
	waiting atomic.Int32 // requests
}

// replicaKey has the service, since an address may pass from one to another between two tables.
type replicaKey struct {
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
		sites: make(map[string][]*route, len(t.sites)), routes: make(map[string]*route, len(from.Routes)),
		services: map[string]*service{}, replicas: map[replicaKey]*replica{},
		certificates: make(map[string]*certificate, len(from.Certificates)),
	}

	for _, r := range from.Routes {
		if n.routes[r.Host+r.Path] == nil {
			n.add(r, t, dial)
		}
	}
	for _, routes := range n.sites {
		slices.SortFunc(routes, func(a, b *route) int { return len(b.segments) - len(a.segments) })
	}

	for name, c := range from.Certificates {
		if n.certificates[name] = t.certificates[name]; n.certificates[name] == nil || !n.certificates[name].Equal(c) {
			n.certificates[name] = newCertificate(name, c, problems)
		}
		if isAddress(name) && (n.address == "" || name < n.address) {
			n.address = name
		}
	}
	return n
}

func (t *table) add(from wire.Route, old *table, dial dialFunc) {
	spec := t.Services[from.Service]
	r := &route{Route: from, key: from.Host + from.Path, segments: segmentsOf(from.Path)}
	t.routes[r.key], t.sites[r.Host] = r, append(t.sites[r.Host], r)

	if r.service = cmp.Or(t.services[r.Service], old.services[r.Service]); r.service == nil || r.service.name != spec.Name {
		r.service = &service{name: spec.Name}
	}
	t.services[r.Service] = r.service

	if before := old.routes[r.key]; before != nil && before.service.name == spec.Name {
		r.counts, r.turn = before.counts, before.turn
	} else {
		r.counts, r.turn = newCounts(), new(atomic.Uint32)
	}

	if r.Redirect != "" {
		return
	}
	for _, each := range spec.Upstreams {
		key := replicaKey{r.Service, netip.AddrPortFrom(each.Addr, cmp.Or(each.Ports[r.key], r.Port))}
		if t.replicas[key] = cmp.Or(t.replicas[key], old.replicas[key]); t.replicas[key] == nil {
			t.replicas[key] = newReplica(key.addr, dial)
		}
		r.replicas = append(r.replicas, t.replicas[key])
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

// candidates returns the routes of a name, and then those of its wildcard.
func (t *table) candidates(name string) []*route {
	own, shared := t.sites[name], t.sites[wildcardOf(name)]
	switch {
	case len(shared) == 0:
		return own
	case len(own) == 0:
		return shared
	}
	return slices.Concat(own, shared)
}

// certificate returns nil if a name has none.
func (t *table) certificate(name string) *tls.Certificate {
	if c := t.certificates[name]; c != nil && c.parsed() != nil {
		return c.parsed()
	}
	if c := t.certificates[wildcardOf(name)]; c != nil {
		return c.parsed()
	}
	return nil
}

// greet returns the certificate for a handshake. Without one, crypto/tls says that it does not know the name.
func (t *table) greet(hello *tls.ClientHelloInfo) *tls.Certificate {
	if hello.ServerName != "" {
		return t.certificate(nameOf(hello.ServerName))
	}

	// A client does not say which address it has called, and behind NAT that is not this host's.
	if c := t.certificate(addrOf(hello.Conn.LocalAddr()).String()); c != nil {
		return c
	}
	return t.certificate(t.address)
}

// challenge returns the answer to an ACME server's request, or "" if that is none.
func (t *table) challenge(name, path string) string {
	const base64url = letters + digits + "-_"

	token, ok := strings.CutPrefix(path, "/.well-known/acme-challenge/")
	if !ok || len(token) < 22 || len(token) > 128 || !consistsOf(token, base64url) { // RFC 8555 asks for 128 bits or more
		return ""
	}
	if t.Thumbprint == "" || !slices.ContainsFunc(t.sites[name], func(r *route) bool { return r.ACME }) {
		return ""
	}
	return token + "." + t.Thumbprint
}

func (t *table) trusts(addr netip.Addr) bool {
	return slices.ContainsFunc(t.TrustedProxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}
