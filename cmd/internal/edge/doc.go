// Package edge documents the packages that serve routes over HTTPS on every host. It has no code of its own.
//
//	proxy       the unprivileged process that faces the internet
//	wire        what it and the daemon say to each other
//	table       works out what a proxy serves; pure
//	supervisor  runs this host's proxy, holds its ports and keeps its table current
//	certs       gets and renews the certificates, on the leader
//	status      answers the API: routes, their certificates and hosts, and the settings
//
// A route is a label of its service. The replicas of such a service and the proxies meet on one internal overlay. A replica is a
// proxy's target while its endpoint's record there says that it serves. A host acknowledges the withdrawal of that record only when
// its proxy has, so a replica is stopped only after the last request was sent to it.
package edge
