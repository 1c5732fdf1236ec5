// Package dnsrouter serves the API routes for the DNS records that follow the hosts.
package dnsrouter

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back end that the handlers call.
type Router struct {
	Backend Backend // optional
}

// Backend keeps the settings for the records, and reports on them.
type Backend interface {
	DNSStatus(ctx context.Context) (api.DNSStatus, error)
	DNSUpdate(ctx context.Context, update api.DNSUpdate) error
	// DNSWithdraw returns once no visitor is sent to the node any more, which takes minutes.
	DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error)
	DNSEndWithdrawal(ctx context.Context, node string) error
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.DNSStatus, rt.status),
		router.HandleNoResult(endpoint.DNSUpdate, rt.update),
		router.Handle(endpoint.DNSWithdraw, rt.withdraw),
		router.HandleNoResult(endpoint.DNSEndWithdrawal, rt.endWithdrawal),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host knows nothing of DNS records: ask a manager")
	}
	return routes
}

func (rt *Router) status(r *router.Request, _ api.None) (api.DNSStatus, error) {
	return rt.Backend.DNSStatus(r.Context())
}

func (rt *Router) update(r *router.Request, update api.DNSUpdate) error {
	return rt.Backend.DNSUpdate(r.Context(), update)
}

func (rt *Router) withdraw(r *router.Request, _ api.None) (api.DNSWithdrawal, error) {
	return rt.Backend.DNSWithdraw(r.Context(), r.Name)
}

func (rt *Router) endWithdrawal(r *router.Request, _ api.None) error {
	return rt.Backend.DNSEndWithdrawal(r.Context(), r.Name)
}
