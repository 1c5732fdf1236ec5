// Package api holds the types that minictl adds to those of Docker's Engine API: the bodies of its own routes, and the options
// that back ends take. Clients and back ends import this package. Only the daemon imports the HTTP server below it.
// Package endpoint declares the routes themselves.
package api
