// Package api holds the types that minictl adds to those of Docker's Engine API: the bodies of its own routes, and the options
// that back ends take. Clients and back ends import this package. Only the daemon imports the HTTP server below it.
// Package endpoint declares the routes themselves.
//
// All packages below cmd/internal use these terms. Package transfer defines those for volumes.
//
//   - A stack is an application of several services. A release is one deployed version of a stack.
//   - A claim is the lock that lets one client at a time prepare a stack's deploy.
//   - A slot is a replica's number. The replicas of a global service have none.
//   - A binding is the record that ties a replica to its volume, and so to that volume's host.
//   - A route, unless it is the API's, is a host name and path that the cluster's HTTP proxies forward to a service, or redirect.
//   - A witness is a manager that only votes, and runs no containers.
package api
