package object

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// The keys of the edge.
const (
	KeyEdgePrefix  = "edge/"
	KeyEdge        = KeyEdgePrefix + "settings"
	KeyCertificate = "certificate/" // and the name
)

// Edge is what all hosts need to know to serve routes.
type Edge struct {
	api.EdgeSettings // without ACME: see ReadACME

	Thumbprint  string   `json:",omitempty"` // of the ACME account's key; the leader sets it
	Maintenance []string `json:",omitempty"` // the names of the routes that answer 503

	Rev store.Revision `json:"-"` // 0 if it was never written
}

// ReadEdge returns the settings from the local replica, or from the leader if fresh is set. Their Version is their Rev.
func ReadEdge(ctx context.Context, s store.Store, fresh bool) (e Edge, err error) {
	unchanged, err := store.GetJSON(ctx, s, KeyEdge, fresh, &e)
	e.Rev, e.Version = unchanged.Rev, uint64(unchanged.Rev)
	return e, err
}

// InMaintenance reports whether a route's visitors get its 503 page.
func (e Edge) InMaintenance(route api.Route) bool {
	return slices.Contains(e.Maintenance, route.Name())
}

// Serves reports whether a host that runs containers has a proxy, and so gets the certificates' keys. nodeLabels are those of
// `node update`, which no worker can change.
func (e Edge) Serves(isWorker bool, nodeLabels map[string]string) bool {
	label := strings.ToLower(nodeLabels[api.LabelEdge])
	if isWorker {
		return label == "true" && !e.ManagersOnly
	}
	return !slices.Contains([]string{"false", "no", "off", "0"}, label)
}

// OtherSpecs returns the specs of all services but the named one. Their routes and those of that service inherit from each other.
func OtherSpecs(services []*Service, except string) (specs []swarm.ServiceSpec) {
	for _, service := range services {
		if service.Spec.Name != except {
			specs = append(specs, service.Spec)
		}
	}
	return specs
}

// RouteAnswer is how well a route has responded.
type RouteAnswer struct {
	Grade api.Grade // the best that any replica has reached
	// Served is set if a replica has answered its probe, and the proxies did not see many real requests fail.
	Served bool `json:",omitempty"`
}

// Certificate is a name's chain and key, whoever has issued them. The leader writes it. A worker sees it only if it has a proxy.
type Certificate struct {
	Name   string
	Issuer api.Issuer
	Chain  []byte `json:",omitempty"` // PEM; empty until there is one
	Sealed []byte `json:",omitempty"` // the private key's PEM

	Error string    `json:",omitempty"`
	Next  time.Time `json:",omitzero"`

	Rev store.Revision `json:"-"`
}

// Certificates returns those of all names, in their order. A name keeps its own for a while after its last route has gone.
func Certificates(ctx context.Context, s store.Store, fresh bool) ([]*Certificate, error) {
	return list(ctx, s, KeyCertificate, fresh, func(v *Certificate, p store.Pair) { v.Rev = p.Rev })
}

// Leaf returns the first of the chain, or nil.
func (c *Certificate) Leaf() *x509.Certificate {
	block, _ := pem.Decode(c.Chain)
	if block == nil {
		return nil
	}
	leaf, _ := x509.ParseCertificate(block.Bytes)
	return leaf
}
