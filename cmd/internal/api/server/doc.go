// Package server serves the Docker Engine API and minictl's own /cluster routes.
//
// Each noun has a file with its routes and handlers, and route.go assembles them. A handler parses the request, calls
// one back end, and either responds or returns an error, which apierror.Status maps to a status. Differences between API
// versions live in package compat, and the checks of bodies, filters and names in package input.
//
// # Contexts
//
// A back end receives one of three contexts, which determines what happens when the client disconnects:
//
//   - Queries, wait, logs, events and pulls get the request's context, which ends with the connection.
//   - Changes (create, start, stop, remove, connect, join) get a context that outlives the client, so that nothing is
//     left half done. It ends shutdownGrace after shutdown begins.
//   - Attach and exec also outlive the client, because net/http mistakes a half-close for a disconnect. pump detects a
//     real disconnect and closes the Stream.
//
// # Streams
//
// Closing a Stream must unblock its Read, Write and CloseWrite, from any goroutine and even before the process has
// started. Unless it was closed, an exec's Stream must return EOF only once ExecInspect knows the exit code: clients
// ask for it as soon as the stream ends.
package server
