// Package wire is what a daemon and its host's proxy say to each other. A daemon must understand the proxies of earlier releases, which
// outlive it: fields are only added.
package wire

import (
	"net/netip"
	"time"
)

// Table is all that a proxy serves.
type Table struct {
	Routes       []Route
	Services     map[string]Service     // by ID
	Certificates map[string]Certificate // by name, which may be a wildcard

	Thumbprint     string `json:",omitempty"` // of the ACME account's key, which is all that it takes to answer a challenge
	TrustedProxies []netip.Prefix
	AccessLog      bool `json:",omitempty"`
}

// Route leads the requests for a name and path to a service, or redirects them.
type Route struct {
	Host  string
	Path  string `json:",omitempty"`
	Plain bool   `json:",omitempty"`
	Strip bool   `json:",omitempty"`
	ACME  bool   `json:",omitempty"` // the proxy answers the name's challenges

	Redirect string `json:",omitempty"`
	Service  string `json:",omitempty"` // a key of Table.Services
	Port     uint16 `json:",omitempty"`
}

// Service is where a route's requests can go.
type Service struct {
	Name      string
	Upstreams []Upstream `json:"Replicas"`
	// UpstreamPending is set while a replica is on its way. Requests then wait for it.
	UpstreamPending bool `json:"Coming,omitempty"`
}

// Upstream is one that is ready.
type Upstream struct {
	Addr netip.Addr
	// Ports replaces routes' ports, by their Host+Path, for a replica from before the update that has changed them.
	Ports map[string]uint16 `json:",omitempty"`
}

// Certificate is a chain and its private key, in PEM.
type Certificate struct{ Chain, Key []byte }

// LatencyBuckets are the upper bounds of Counts.Latency.
var LatencyBuckets = []time.Duration{
	5 * time.Millisecond, 25 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second,
}

// Counts are a route's requests since the proxy has started.
type Counts struct {
	Route   string // Host+Path
	Service string // name

	Requests map[int]uint64 // by the hundreds of their status
	Errors   uint64         // those that the proxy has answered itself, for want of a replica or of its answer
	Latency  []uint64       // until the response's header, for each of Buckets and beyond; not cumulative
	Sum      time.Duration
}
