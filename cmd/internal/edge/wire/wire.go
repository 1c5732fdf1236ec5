// Package wire is the protocol by which a daemon controls the reverse proxy on its host, over a Unix socket. The daemon
// uses a [Client] to send the routing [Table] and the listening sockets, and the proxy responds through [Serve].
//
// A proxy keeps running when its daemon is upgraded. A daemon sends tables only to the proxies of its own node.Protocol, so a new key
// that restricts access needs a new protocol. The calls that adopt, drain and retire a proxy, and its Counts, must work with any release.
package wire

import (
	"net/netip"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// Table is a proxy's complete configuration.
type Table struct {
	Routes       []Route
	Services     map[string]Service     // by service ID
	Certificates map[string]Certificate // by host name, which may be a wildcard
	Passwords    map[string]Users       // by the name of their secret
	Pages        map[string][]byte      // by the name of their config

	// Thumbprint identifies the key of the ACME account. The proxy needs nothing else to answer an HTTP-01 challenge.
	Thumbprint string `json:",omitempty"`
	// TrustedProxies are the peers that may set X-Forwarded-For and similar headers.
	TrustedProxies []netip.Prefix
	AccessLog      bool `json:",omitempty"`
	// ChecksRoutes is set for the one proxy that checks the routes at intervals.
	ChecksRoutes bool `json:",omitempty"`
}

// Route forwards the requests for a host name and path prefix to a service, or redirects them.
type Route struct {
	Host  string
	Path  string `json:",omitempty"`
	Plain bool   `json:",omitempty"` // serve plain HTTP instead of redirecting to HTTPS
	Strip bool   `json:",omitempty"` // remove Path from the forwarded request
	ACME  bool   `json:",omitempty"` // answer the ACME challenges for Host

	Redirect string `json:",omitempty"` // the host name to redirect to
	Service  string `json:",omitempty"` // a key of Table.Services
	Port     uint16 `json:",omitempty"` // the port of the service's upstreams

	Sticky   bool `json:",omitempty"` // keep each client on one upstream, with a cookie
	Compress bool `json:",omitempty"`
	Stream   bool `json:",omitempty"` // do not buffer bodies
	HSTS     bool `json:",omitempty"`

	Auth      string `json:",omitempty"` // a key of Table.Passwords; without that entry, no request is let in
	Realm     string `json:",omitempty"` // the route that Auth is inherited from. With one realm, browsers ask for the password once
	Dotfiles  bool   `json:",omitempty"` // forward requests for /.env and /.git/
	Allow     string `json:",omitempty"` // the clients' prefixes or api.AllowPrivate, separated by spaces
	Headers   string `json:",omitempty"` // a line "Name:value\n" for each response header; an empty value removes the header
	ErrorPage string `json:",omitempty"` // a key of Table.Pages

	Check       string `json:",omitempty"` // see api.RouteOptions
	Forwarded   bool   `json:",omitempty"`
	Maintenance bool   `json:",omitempty"` // answer 503 instead of forwarding
}

// IsRestricted reports whether only some clients are let in.
func (r Route) IsRestricted() bool { return r.Auth != "" || r.Allow != "" }

// Users holds password hashes in htpasswd's formats, by user name.
type Users map[string]string

// Service is the set of upstreams among which a route's requests are balanced.
type Service struct {
	Name      string
	Upstreams []Upstream
	// UpstreamPending is set while a replica is expected to become ready. A request that finds no upstream then waits
	// instead of failing.
	UpstreamPending bool `json:",omitempty"`
}

// Upstream is the address of a replica that is ready for requests.
type Upstream struct {
	Addr netip.Addr
	// Ports overrides Route.Port, keyed by the route's Host+Path. During an update that changes a route's port, the old
	// replicas still listen on the old port.
	Ports map[string]uint16 `json:",omitempty"`
	// Local is set for a replica on the proxy's own host.
	Local bool `json:",omitempty"`
	// Standby is set while another release serves the routes. The replica then gets only the requests of its sticky sessions, and
	// those that no other replica takes.
	Standby bool `json:",omitempty"`
}

// Certificate is a certificate chain and its private key, both in PEM.
type Certificate struct{ Chain, Key []byte }

// LatencyBuckets are the upper bounds of the histogram in Counts.Latency.
var LatencyBuckets = []time.Duration{
	5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	time.Second, 5 * time.Second,
}

// Counts are the request metrics of one route since the proxy started.
type Counts struct {
	Route   string // the route's Host+Path
	Service string // the service's name

	// Requests counts responses by status class: 2 for 2xx, and so on.
	Requests map[int]uint64
	// Errors counts the requests that the proxy failed itself, such as when no upstream was ready or responded.
	Errors uint64
	// Latency is a histogram of the time until the response header. It has an element for each of LatencyBuckets and a
	// last element for slower requests, and is not cumulative.
	Latency []uint64
	// Sum is the total of all latencies.
	Sum time.Duration
	// Times is a finer Latency: the buckets of a traffic.Histogram that are not empty.
	Times map[int]uint64 `json:",omitempty"`

	// Recent describes only the latest requests.
	Recent []traffic.Sample `json:",omitempty"`
	// FailedCheck is the last result of the route's check, if that keeps failing.
	FailedCheck *api.ProbeResult `json:",omitempty"`
	// Hung lists the replicas that get no requests, because they answer nothing while others do.
	Hung []netip.Addr `json:",omitempty"`
}
