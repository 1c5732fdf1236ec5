// Package endpoint declares the HTTP routes that minictl adds to Docker's Engine API. Each is an api.Endpoint or an
// api.StreamEndpoint, and is the only place that spells out its method, path, parameters and access rules.
//
// A router below api/server binds a handler to each declaration, cli/clusterapi sends the requests, and server.Endpoints
// lists the declarations. Other programs use these routes too, so a released declaration never changes on the wire: the
// golden files in api/server/testdata pin it. IsChange says which requests need a client and a daemon of one protocol.
package endpoint
