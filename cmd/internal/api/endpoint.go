package api

import (
	"cmp"
	"net/http"
	"net/url"
	"reflect"
)

// Endpoint declares an HTTP route that minictl adds to Docker's API, and that responds with one JSON document. The
// declarations are in package endpoint. Both the server and the client work from them.
//
// Req travels in the query if Query is set, and otherwise as a JSON body. Req and Resp are None if there is nothing to send.
type Endpoint[Req, Resp any] struct {
	Method string
	// Path may have one wildcard, such as {id}, for the name or ID of an object.
	Path string
	// Summary is one sentence for the API's reference.
	Summary string
	Access  Access
	// Query returns the query parameters, bound to the fields of req.
	Query func(req *Req) []Param
	// Upload describes the request's body, if that is a stream of bytes. Req must then travel in the query.
	Upload string
	// Status is the HTTP status of a success. The default is 200.
	Status int
	// Detached lets the operation go on if the client disconnects, so that no change is left half done.
	Detached bool
	// MaxBody limits the JSON body, in bytes, if the usual limit is too low for it.
	MaxBody int64
}

// StreamEndpoint declares a route that responds with any number of bytes. The fields that it shares with Endpoint mean the
// same.
type StreamEndpoint[Req any] struct {
	Method  string
	Path    string
	Summary string
	Access  Access
	Query   func(req *Req) []Param
	// ContentType is the media type of the response.
	ContentType string
	// Upgrade is set if the route takes over the connection, to carry bytes in both directions.
	Upgrade bool
}

// None is the request or the response of an endpoint that has none.
type None struct{}

// IsNone reports whether T is None.
func IsNone[T any]() bool { return reflect.TypeFor[T]() == reflect.TypeFor[None]() }

// Access is a set of flags that says which hosts serve a route, and to which clients.
type Access uint8

// ManagersOnly is the default. A manager serves the route, and so does a host outside a cluster, which manages itself.
const ManagersOnly Access = 0

const (
	// AllowWorker lets a worker serve the route too.
	AllowWorker Access = 1 << iota
	// AllowWitness lets a witness serve the route too. The route's router may still refuse, if the witness lacks the back end.
	AllowWitness
	// RequireCluster refuses the route on a host that is in no cluster.
	RequireCluster
	// RequireLocal refuses a request that another host has relayed for `minictl --node`. It is for the routes that reopen
	// the cluster's port: their response would be lost with the relayed connection.
	RequireLocal

	// AllowAnyRole lets every host serve the route.
	AllowAnyRole = AllowWorker | AllowWitness
)

// Has reports whether all the given flags are set.
func (a Access) Has(flags Access) bool { return a&flags == flags }

// Param is a query parameter that is bound to a variable, as a command's flag is.
type Param struct {
	Name string
	// Encode returns the variable as the parameter's values. Without values, the parameter is left out.
	Encode func() []string
	// Decode validates the parameter's values, and sets the variable. An absent parameter has no values.
	Decode func(values []string) error
}

// EncodeQuery returns the query that carries the variables of params.
func EncodeQuery(params []Param) url.Values {
	query := url.Values{}
	for _, param := range params {
		query[param.Name] = param.Encode()
	}
	return query
}

// DecodeQuery sets the variables of params from query, in order. It stops at the first invalid parameter.
func DecodeQuery(query url.Values, params []Param) error {
	for _, param := range params {
		if err := param.Decode(query[param.Name]); err != nil {
			return err
		}
	}
	return nil
}

// EndpointInfo describes an Endpoint or a StreamEndpoint without type parameters, so that endpoints can be listed.
type EndpointInfo struct {
	Method      string
	Path        string
	Summary     string
	Access      Access
	Params      []string     // the names of the query parameters
	Request     reflect.Type // of the JSON body; nil if there is none
	Upload      string
	Status      int
	Response    reflect.Type // of the JSON document; nil if there is none
	ContentType string       // of a stream
}

// Info describes the endpoint.
func (e Endpoint[Req, Resp]) Info() EndpointInfo {
	info := EndpointInfo{
		Method: e.Method, Path: e.Path, Summary: e.Summary, Access: e.Access,
		Upload: e.Upload, Status: cmp.Or(e.Status, http.StatusOK),
	}
	info.Params, info.Request = describeRequest(e.Query)
	if !IsNone[Resp]() {
		info.Response = reflect.TypeFor[Resp]()
	}
	return info
}

// Info describes the endpoint.
func (e StreamEndpoint[Req]) Info() EndpointInfo {
	info := EndpointInfo{
		Method: e.Method, Path: e.Path, Summary: e.Summary, Access: e.Access,
		ContentType: e.ContentType, Status: http.StatusOK,
	}
	info.Params, info.Request = describeRequest(e.Query)
	if e.Upgrade {
		info.Status = http.StatusSwitchingProtocols
	}
	return info
}

func describeRequest[Req any](query func(*Req) []Param) (params []string, body reflect.Type) {
	if IsNone[Req]() {
		return nil, nil
	}
	if query == nil {
		return nil, reflect.TypeFor[Req]()
	}
	for _, param := range query(new(Req)) {
		params = append(params, param.Name)
	}
	return params, nil
}
