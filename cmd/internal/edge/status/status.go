// Package status is the API's back end for the cluster's reverse proxies. It lists the routes (the domain names and
// paths that lead to services) with their status, reads and changes the proxies' settings, and collects their access
// logs. It runs on managers.
package status

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/edge/records"
	"github.com/minictl/minictl/cmd/internal/edge/supervisor"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// Quorum supports the operations that need the cluster to have a leader.
type Quorum interface {
	// WithLeader returns a context that ends once it is clear that there is no leader.
	WithLeader(ctx context.Context) (context.Context, context.CancelFunc)
	// Explain turns the error of an operation into a message for the user.
	Explain(operation string, err error) error
	// Synced waits briefly until the live hosts have applied the last write.
	Synced(ctx context.Context) error
}

// Backend implements the API's operations on routes and their settings.
type Backend struct {
	Store  store.Store
	Sealer certs.Sealer
	Quorum Quorum
	Peers  rpc.Sender
	DNS    dnsprovider.Client

	// Members returns the cluster's hosts.
	Members func() []cluster.Member
	// ServiceStatuses returns all services with their replica counts.
	ServiceStatuses func(ctx context.Context) ([]servicestatus.Service, error)
	// ProxyState asks a host for the state of its proxy, with supervisor.CallState.
	ProxyState func(ctx context.Context, node cluster.NodeID) (supervisor.State, error)
	// ProbeReplicas is probe.Cluster.Probe.
	ProbeReplicas func(ctx context.Context, routes map[string][]api.Route, timeout time.Duration) []api.ReplicaProbe
	// WriteProxyLogs writes the logs of the given hosts' proxies to w.
	WriteProxyLogs func(ctx context.Context, nodes []string, opts api.LogsOptions, w io.Writer)
}

// RouteList returns the status of the routes that match filter, sorted by name. It asks each host which routes it
// serves, and works without a leader.
func (b *Backend) RouteList(ctx context.Context, filter api.Filters) ([]api.RouteStatus, error) {
	if err := filter.Only("name", "service", "stack"); err != nil {
		return nil, err
	}
	return b.list(ctx, listOptions{filter: filter, queryHosts: true})
}

// Routes returns the status of all routes, but not which hosts serve them. It contacts no other host.
func (b *Backend) Routes(ctx context.Context) ([]api.RouteStatus, error) {
	return b.list(ctx, listOptions{})
}

type listOptions struct {
	filter     api.Filters
	queryHosts bool
}

func (b *Backend) list(ctx context.Context, opts listOptions) ([]api.RouteStatus, error) {
	serviceStatuses, err := b.ServiceStatuses(ctx)
	if err != nil {
		return nil, err
	}

	var services []*object.Service
	eval := evaluator{now: time.Now(), replicaCounts: map[string]servicestatus.Count{}}
	for _, status := range serviceStatuses {
		services = append(services, status.Service)
		eval.replicaCounts[status.ID] = status.Count
	}

	var routes []table.Route
	for _, route := range table.Routes(services) {
		if matchesFilter(opts.filter, route) {
			routes = append(routes, route)
		}
	}
	if len(routes) == 0 {
		return []api.RouteStatus{}, nil // no host needs to be asked
	}

	if err := b.loadStored(ctx, &eval); err != nil {
		return nil, b.Quorum.Explain("list routes", err)
	}
	if opts.queryHosts {
		eval.hosts, err = b.loadHosts(ctx, eval.settings)
		if err != nil {
			return nil, b.Quorum.Explain("list routes", err)
		}
	}

	statuses := make([]api.RouteStatus, len(routes))
	for i, route := range routes {
		statuses[i] = eval.evaluate(route)
	}
	return statuses, nil
}

func matchesFilter(filter api.Filters, route table.Route) bool {
	spec := route.Service.Spec
	matchesService := filter.Is("service", spec.Name) || filter.Is("service", route.Service.ID)
	return matchesService && filter.Named("name", route.Name()) && filter.Is("stack", spec.Labels[api.LabelStack])
}

// loadStored reads the settings and the certificates from this host's copy of the store into eval.
func (b *Backend) loadStored(ctx context.Context, eval *evaluator) error {
	settings, err := object.ReadEdge(ctx, b.Store, false)
	if err != nil {
		return err
	}
	certificates, err := object.Certificates(ctx, b.Store, false)
	if err != nil {
		return err
	}
	if eval.acmeOptions, _, err = object.ReadACME(ctx, b.Store, false); err != nil {
		return err
	}

	if eval.dnsDomains, err = records.Domains(ctx, b.Store); err != nil {
		return err
	}

	eval.settings = settings
	eval.certificates = map[string]*object.Certificate{}
	for _, cert := range certificates {
		eval.certificates[cert.Name] = cert
	}
	return nil
}

// RouteNames returns the names of all routes, sorted and without duplicates.
func (b *Backend) RouteNames(ctx context.Context) ([]string, error) {
	services, err := object.Services(ctx, b.Store, false)

	var names []string
	for _, route := range table.Routes(services) {
		names = append(names, route.Name())
	}
	return slices.Compact(names), err
}

// RouteLogs writes the access logs of all hosts' proxies to w, as api.LogLines.
func (b *Backend) RouteLogs(ctx context.Context, opts api.LogsOptions, w io.Writer) error {
	settings, err := object.ReadEdge(ctx, b.Store, false)
	if err != nil {
		return err
	}
	members, err := b.proxyHosts(ctx, settings)
	if err != nil {
		return err
	}

	nodeIDs := make([]string, len(members))
	for i, member := range members {
		nodeIDs[i] = string(member.ID)
	}
	b.WriteProxyLogs(ctx, nodeIDs, opts, w)
	return nil
}

// EdgeRoot returns, in PEM, the root certificate of the cluster's CA for private domain names. It creates the CA if
// there is none.
func (b *Backend) EdgeRoot(ctx context.Context) ([]byte, error) {
	root, err := certs.Root(ctx, b.Store, b.Sealer)
	if err != nil {
		return nil, b.Quorum.Explain("create the CA for private names", err)
	}
	return root, nil
}
