// Package status answers the API about the edge: the routes with their certificates and hosts, the settings, and the access logs.
// It runs on managers.
package status

import (
	"context"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// hostTimeout is how long a host may take to say what it serves.
const hostTimeout = 3 * time.Second

// Quorum bounds and explains what needs a leader.
type Quorum interface {
	WithLeader(ctx context.Context) (context.Context, context.CancelFunc)
	Explain(what string, err error) error
	Synced(ctx context.Context) error
}

// Backend is the API's back end.
type Backend struct {
	Store           store.Store
	Sealer          certs.Sealer
	Quorum          Quorum
	Members         func() []cluster.Member
	ServiceStatuses func(ctx context.Context) ([]servicestatus.Service, error)
	// ProxyState is supervisor.CallState.
	ProxyState func(ctx context.Context, node cluster.NodeID) (supervisor.State, error)
	// WriteProxyLogs writes those of some hosts' proxies.
	WriteProxyLogs func(ctx context.Context, nodes []string, o api.LogsOptions, w io.Writer)
}

// RouteList returns the routes that match f, by name. It needs no leader, and asks no host unless there is a route.
func (s *Backend) RouteList(ctx context.Context, f api.Filters) ([]api.RouteStatus, error) {
	if err := f.Only("name", "service", "stack"); err != nil {
		return nil, err
	}
	return s.list(ctx, f, s.loadStored, s.loadHosts)
}

// Routes returns all routes without their hosts, and so asks nobody.
func (s *Backend) Routes(ctx context.Context) ([]api.RouteStatus, error) {
	return s.list(ctx, nil, s.loadStored)
}

func (s *Backend) list(ctx context.Context, f api.Filters, sources ...func(context.Context, *evaluator) error) ([]api.RouteStatus, error) {
	counted, err := s.ServiceStatuses(ctx)
	if err != nil {
		return nil, err
	}

	var services []*object.Service
	known := evaluator{counts: map[string]servicestatus.Count{}, certificates: map[string]*object.Certificate{}, now: time.Now()}
	for _, v := range counted {
		services, known.counts[v.ID] = append(services, v.Service), v.Count
	}

	var routes []table.Route
	for _, r := range table.Routes(services) {
		if matches(f, r) {
			routes = append(routes, r)
		}
	}
	if len(routes) == 0 {
		return []api.RouteStatus{}, nil
	}

	for _, add := range sources {
		if err := add(ctx, &known); err != nil {
			return nil, s.Quorum.Explain("list routes", err)
		}
	}

	out := make([]api.RouteStatus, len(routes))
	for i, r := range routes {
		out[i] = known.evaluate(r)
	}
	return out, nil
}

// RouteNames returns the names of all routes, in order.
func (s *Backend) RouteNames(ctx context.Context) (names []string, err error) {
	services, err := object.Services(ctx, s.Store, false)
	for _, r := range table.Routes(services) {
		names = append(names, r.Name())
	}
	return slices.Compact(names), err
}

func matches(f api.Filters, r table.Route) bool {
	spec := r.Service.Spec
	return f.Named("name", r.Name()) && f.Is("stack", spec.Labels[api.LabelStack]) && (f.Is("service", spec.Name) || f.Is("service", r.Service.ID))
}

// loadStored adds the settings and the certificates.
func (s *Backend) loadStored(ctx context.Context, known *evaluator) (err error) {
	if known.edge, err = object.ReadEdge(ctx, s.Store, false); err != nil {
		return err
	}

	all, err := object.Certificates(ctx, s.Store, false)
	for _, c := range all {
		known.certificates[c.Name] = c
	}
	return err
}

// loadHosts adds what the hosts say.
func (s *Backend) loadHosts(ctx context.Context, known *evaluator) error {
	members, err := s.proxyHosts(ctx, known.edge)
	if err != nil {
		return err
	}

	asking, cancel := context.WithTimeout(ctx, hostTimeout)
	defer cancel()

	var wg sync.WaitGroup
	known.hosts = make([]hostState, len(members))
	for i, m := range members {
		if known.hosts[i] = downHost(m); m.Alive() {
			wg.Go(func() {
				state, err := s.ProxyState(asking, m.ID)
				known.hosts[i] = hostFromResponse(m.Name, state, err)
			})
		}
	}
	wg.Wait()
	return nil
}

// proxyHosts returns the members that are to answer for routes.
func (s *Backend) proxyHosts(ctx context.Context, edge object.Edge) (out []cluster.Member, err error) {
	specs, err := cluster.NodeSpecs(ctx, s.Store)
	for _, m := range s.Members() {
		if !m.Witness && edge.Serves(m.IsWorker(), specs[m.ID].Labels) {
			out = append(out, m)
		}
	}
	return out, err
}

// RouteLogs writes the access logs of all hosts as api.LogLines.
func (s *Backend) RouteLogs(ctx context.Context, o api.LogsOptions, w io.Writer) error {
	edge, err := object.ReadEdge(ctx, s.Store, false)
	if err != nil {
		return err
	}
	members, err := s.proxyHosts(ctx, edge)
	if err != nil {
		return err
	}

	nodes := make([]string, len(members))
	for i, m := range members {
		nodes[i] = string(m.ID)
	}
	s.WriteProxyLogs(ctx, nodes, o, w)
	return nil
}

// EdgeRoot returns the root of the cluster's CA in PEM.
func (s *Backend) EdgeRoot(ctx context.Context) ([]byte, error) {
	root, err := certs.Root(ctx, s.Store, s.Sealer)
	if err != nil {
		return nil, s.Quorum.Explain("create the CA for private names", err)
	}
	return root, nil
}
