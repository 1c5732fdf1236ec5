// Package table builds the reverse proxy's routing table: the routes, their upstreams and their certificates. It does
// no I/O, and needs only the part of the cluster's state that a worker can read.
package table

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Input is one host's view of the cluster. Build does not modify it.
type Input struct {
	Self   cluster.NodeID
	Routes []Route        // from [Routes]
	Tasks  []*object.Task // with their statuses
	// Records are the endpoints on the overlay that connects proxies and replicas. They must come from
	// backends.EdgeRecords: the records that this host has published would still list a replica that is being withdrawn.
	Records []cluster.Owned
	// Edge holds the cluster-wide settings of the proxies.
	Edge object.Edge
	// Certificates holds the certificates with their decrypted keys, by domain name.
	Certificates map[string]wire.Certificate
	// Passwords and Pages hold the contents of the secrets and configs that routes name, by those names.
	Passwords map[string]wire.Users
	Pages     map[string][]byte
}

// routePorts holds the container port of each route of one service, by the route's host name followed by its path.
type routePorts map[string]uint16

// Build returns the routing table. The result does not depend on the order of the tasks and records.
func Build(in Input) wire.Table {
	table := wire.Table{
		Services:     map[string]wire.Service{},
		Certificates: map[string]wire.Certificate{},
		Passwords:    in.Passwords,
		Pages:        in.Pages,
		Thumbprint:   in.Edge.Thumbprint,
		AccessLog:    in.Edge.AccessLog,
		ChecksRoutes: isFirstProxy(in.Self, in.Records),
	}
	for _, text := range in.Edge.TrustedProxies {
		if prefix, err := netip.ParsePrefix(text); err == nil { // the API stores only valid prefixes
			table.TrustedProxies = append(table.TrustedProxies, prefix)
		}
	}

	portsByService := map[*object.Service]routePorts{}
	for _, route := range in.Routes {
		if route.ShadowedBy != nil {
			continue // an older service has the same host name and path
		}
		if route.Awaited != "" {
			continue
		}
		table.Routes = append(table.Routes, route.ToWire(in.Edge))

		if route.Port != 0 { // a redirect has no port, and needs no upstreams
			if portsByService[route.Service] == nil {
				portsByService[route.Service] = routePorts{}
			}
			portsByService[route.Service][route.Host+route.Path] = route.Port
		}

		if cert, isIssued := in.Certificates[route.Host]; isIssued && !route.Plain {
			table.Certificates[route.Host] = cert
		}
	}

	replicas := newReplicaIndex(in.Self, in.Tasks, in.Records)
	for service, ports := range portsByService {
		table.Services[service.ID] = wire.Service{
			Name:            service.Spec.Name,
			Upstreams:       replicas.upstreams(service, ports),
			UpstreamPending: replicas.isUpstreamPending(service),
		}
	}
	return table
}

// isFirstProxy reports whether no live host with a lower ID has a proxy. A proxy's container is named after its network.
func isFirstProxy(self cluster.NodeID, records []cluster.Owned) bool {
	return self != "" && !slices.ContainsFunc(records, func(r cluster.Owned) bool {
		return r.Alive && r.Owner < self && strings.HasPrefix(r.Name, api.EdgeNetwork+"-")
	})
}
