package router

import (
	"cmp"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/input"
)

// Handle returns the route for one of minictl's own endpoints. The route decodes the request, calls handler, and encodes
// the result as JSON. If the endpoint is Detached, the context of the handler's Request outlives the client.
func Handle[Req, Resp any](e api.Endpoint[Req, Resp], handler func(*Request, Req) (Resp, error)) Route {
	info := e.Info()
	return endpointRoute(info, e.Query, cmp.Or(e.MaxBody, input.MaxJSON), func(w http.ResponseWriter, r *Request, req Req) error {
		if e.Detached {
			ctx, cancel := r.DetachedContext()
			defer cancel()
			r.Request = r.WithContext(ctx)
		}

		result, err := handler(r, req)
		if err != nil {
			return err
		}
		if api.IsNone[Resp]() {
			w.WriteHeader(info.Status)
			return nil
		}
		return WriteJSON(w, info.Status, result)
	})
}

// HandleNoResult is Handle for an endpoint whose response has no body.
func HandleNoResult[Req any](e api.Endpoint[Req, api.None], handler func(*Request, Req) error) Route {
	return Handle(e, func(r *Request, req Req) (api.None, error) { return api.None{}, handler(r, req) })
}

// HandleStream returns the route for an endpoint whose handler writes the response, or hijacks the connection, itself.
func HandleStream[Req any](e api.StreamEndpoint[Req], handler func(http.ResponseWriter, *Request, Req) error) Route {
	return endpointRoute(e.Info(), e.Query, input.MaxJSON, func(w http.ResponseWriter, r *Request, req Req) error {
		// The header of an upgrade is written by streaming.Hijack.
		if !e.Upgrade {
			w.Header().Set("Content-Type", e.ContentType) // an error response replaces this header
		}
		return handler(w, r, req)
	})
}

// endpointRoute returns a route that decodes a Req from the query or from the JSON body, and passes it to handler.
func endpointRoute[Req any](
	info api.EndpointInfo, query func(*Req) []api.Param, maxBody int64, handler func(http.ResponseWriter, *Request, Req) error,
) Route {
	route := NewRoute(info.Method, info.Path, info.Access, func(w http.ResponseWriter, r *Request) error {
		var req Req
		var err error
		switch {
		case query != nil:
			err = api.DecodeQuery(r.Query, query(&req))
		case !api.IsNone[Req]():
			err = r.decodeJSON(w, &req, maxBody)
		}
		if err != nil {
			return err
		}
		return handler(w, r, req)
	})
	route.Endpoint = &info
	return route
}
