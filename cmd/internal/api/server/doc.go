// Package server serves the Docker Engine API, and the routes that minictl adds to it.
//
// This package does what is common to all requests: it negotiates the API version, finds the route, checks the route's
// access rules, refuses changes from a minictl of another protocol, and turns errors and panics into responses. The handlers
// are in one package for each resource, which also declares the back ends that the handlers call:
//
//	containerrouter  containers, with their streams, files and execs
//	imagerouter      images and registries
//	buildrouter      builds and the build cache
//	networkrouter    networks
//	volumerouter     volumes, and moving, exporting and importing them
//	copyrouter       snapshots of volumes, which the API calls copies
//	systemrouter     ping, version, info, events, disk usage and the web page
//	clusterrouter    minictl's routes for membership, recovery and status
//	swarmrouter      Docker's routes for the swarm and its nodes
//	servicerouter    services, tasks, their logs, and one-off containers
//	secretrouter     secrets and configs
//	stackrouter      applications and their releases
//	edgerouter       the HTTPS proxies' routes and settings
//	dnsrouter        the DNS records that follow the hosts
//	backuprouter     off-site backups
//	alertrouter      alerts and the history of problems
//
// Package router has what the handlers share. minictl's own routes are declared in api/endpoint, and the differences
// between API versions are in api/compat. The tests here cover the routers too, through HTTP.
//
// # Contexts
//
// A back end receives one of three contexts, which determines what happens when the client disconnects:
//
//   - Queries, wait, logs, events and pulls get the request's context, which ends with the connection.
//   - Changes (create, start, stop, remove, connect, join) get a context that outlives the client, so that nothing is
//     left half done. That context ends shutdownGrace after shutdown begins.
//   - Attach and exec also outlive the client, because net/http mistakes a half-close for a disconnect.
//     streaming.Conn.Pump detects a real disconnect and closes the Stream.
//
// # Streams
//
// Closing a Stream must unblock its Read, Write and CloseWrite, from any goroutine and even before the process has
// started. Unless it was closed, an exec's Stream must return EOF only once ExecInspect knows the exit code: clients
// ask for the code as soon as the stream ends.
package server
