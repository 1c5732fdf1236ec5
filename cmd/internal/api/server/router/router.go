// Package router has what the API's routers share: routes, parsed requests, and ways to respond. A router is a package
// beside this one with the handlers of one resource, such as containerrouter.
package router

import (
	"context"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Handler serves one request. The server turns a returned error into a status, unless the response has begun.
type Handler func(w http.ResponseWriter, r *Request) error

// Route maps a method and a path to a handler.
type Route struct {
	Method string
	// Pattern is a path in which {name} matches one segment, and {name...} one or more.
	Pattern string
	Access  api.Access
	Handler Handler
	// RemoteAdvice is appended to the error with which api.RequireLocal refuses a request from another host.
	RemoteAdvice string
	// Endpoint describes a route that minictl adds to Docker's API. It is nil for the other routes.
	Endpoint *api.EndpointInfo
}

// NewRoute returns a route of Docker's API. minictl's own routes come from Handle and its variants.
func NewRoute(method, pattern string, access api.Access, handler Handler) Route {
	return Route{Method: method, Pattern: pattern, Access: access, Handler: handler}
}

// WithLeaveAdvice returns the route with the RemoteAdvice for leaving a cluster.
func (r Route) WithLeaveAdvice() Route {
	r.RemoteAdvice = ", as with `minictl -H ssh://USER@HOST cluster leave`; " +
		"if you cannot log in there, use `minictl node rm --force`"
	return r
}

// Unsupported returns a handler that responds with status 501 and the explanation.
func Unsupported(explanation string) Handler {
	return func(http.ResponseWriter, *Request) error { return apierror.Unsupported("%s", explanation) }
}

// Disable makes routes respond with status 501 and the explanation. It is for a host that lacks their back end.
func Disable(routes []Route, explanation string) {
	for i := range routes {
		routes[i].Handler = Unsupported(explanation)
		routes[i].Access &^= api.RequireCluster // joining a cluster would not help
	}
}

// Membership tells a handler about this host's role, if the route's Access alone does not decide what the handler may do.
type Membership interface {
	// IsMember reports whether this host is in a cluster.
	IsMember(ctx context.Context) bool
	// CheckManager returns docker's refusal if this host is a worker.
	CheckManager(ctx context.Context) error
}
