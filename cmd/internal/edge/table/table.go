// Package table works out what a proxy serves. It is pure, and needs no more of the store than a worker sees.
package table

import (
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Input is what one host knows. Build changes none of it.
type Input struct {
	Services []*object.Service
	Tasks    []*object.Task // with their statuses
	// Records are the edge network's, from backends.EdgeRecords. This host's published ones would lag behind a withdrawal.
	Records      []cluster.Owned
	Edge         object.Edge
	Certificates map[string]wire.Certificate // unsealed, by name
}

// Build returns the table. The same facts give the same table, in whatever order they come.
func Build(in Input) wire.Table {
	out := wire.Table{
		Services: map[string]wire.Service{}, Certificates: map[string]wire.Certificate{},
		Thumbprint: in.Edge.Thumbprint, AccessLog: in.Edge.AccessLog,
	}
	for _, text := range in.Edge.TrustedProxies {
		if p, err := netip.ParsePrefix(text); err == nil { // the API refuses others
			out.TrustedProxies = append(out.TrustedProxies, p)
		}
	}

	ports := map[*object.Service]map[string]uint16{}
	for _, r := range slices.DeleteFunc(Routes(in.Services), func(r Route) bool { return r.ShadowedBy != nil }) {
		to := wire.Route{Host: r.Host, Path: r.Path, Plain: r.Plain, Strip: r.Strip, ACME: r.Issuer == api.IssuerACME, Redirect: r.Redirect}
		if r.Port != 0 {
			if ports[r.Service] == nil {
				ports[r.Service] = map[string]uint16{}
			}
			to.Service, to.Port, ports[r.Service][r.Host+r.Path] = r.Service.ID, r.Port, r.Port
		}
		out.Routes = append(out.Routes, to)

		if c, issued := in.Certificates[r.Host]; issued && !r.Plain {
			out.Certificates[r.Host] = c
		}
	}

	f := newReplicaIndex(in.Tasks, in.Records)
	for s, ports := range ports {
		out.Services[s.ID] = wire.Service{Name: s.Spec.Name, Upstreams: f.upstreams(s, ports), UpstreamPending: f.isUpstreamPending(s)}
	}
	return out
}
