// Package adopt tests minictl adopt on a server with real Docker and compose. make test-adopt runs it.
//
// The server has the projects in testdata: Traefik on an external network, a shop with PostgreSQL, and a wiki whose tag has moved on
// in the registry. A visitor on another machine places numbered orders, and every order that was acknowledged must be there at the end.
package adopt
