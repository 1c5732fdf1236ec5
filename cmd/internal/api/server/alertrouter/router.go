// Package alertrouter serves the API routes for alerts, and for the history of problems.
package alertrouter

import (
	"context"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// Router holds the back end that the handlers call.
type Router struct {
	Backend Backend // optional
}

// Backend keeps the alerts and the history.
type Backend interface {
	AlertList(ctx context.Context) ([]api.Alert, error)
	AlertAdd(ctx context.Context, spec api.AlertSpec) (api.Alert, error)
	AlertRemove(ctx context.Context, name string) error
	AlertTest(ctx context.Context, name string) error
	AlertSilence(ctx context.Context, stack string, d time.Duration) error
	ProblemHistory(ctx context.Context) []api.ProblemRecord
}

// Routes returns the routes with their handlers.
func (rt *Router) Routes() []router.Route {
	routes := []router.Route{
		router.Handle(endpoint.AlertList, rt.list),
		router.Handle(endpoint.AlertAdd, rt.add),
		router.HandleNoResult(endpoint.AlertRemove, rt.remove),
		router.HandleNoResult(endpoint.AlertTest, rt.test),
		router.HandleNoResult(endpoint.AlertSilence, rt.silence),
		router.HandleNoResult(endpoint.StackSilence, rt.silence),
		router.Handle(endpoint.ProblemHistory, rt.history),
	}
	if rt.Backend == nil {
		router.Disable(routes, "this host keeps no alerts: ask a manager")
	}
	return routes
}

func (rt *Router) list(r *router.Request, _ api.None) ([]api.Alert, error) {
	alerts, err := rt.Backend.AlertList(r.Context())
	return router.OrEmpty(alerts), err
}

func (rt *Router) add(r *router.Request, spec api.AlertSpec) (api.Alert, error) {
	return rt.Backend.AlertAdd(r.Context(), spec)
}

func (rt *Router) remove(r *router.Request, _ api.None) error {
	return rt.Backend.AlertRemove(r.Context(), r.Name)
}

func (rt *Router) test(r *router.Request, _ api.None) error {
	return rt.Backend.AlertTest(r.Context(), r.Name)
}

func (rt *Router) silence(r *router.Request, silence api.AlertSilence) error {
	return rt.Backend.AlertSilence(r.Context(), r.Name, silence.Duration)
}

func (rt *Router) history(r *router.Request, _ api.None) ([]api.ProblemRecord, error) {
	return router.OrEmpty(rt.Backend.ProblemHistory(r.Context())), nil
}
