// Package edge documents the packages that serve the cluster's services over HTTPS on every host. It has no code of
// its own.
//
//	proxy       the reverse proxy, an unprivileged process that faces the internet
//	spool       the proxy's buffer for the bodies of slow clients
//	basicauth   checks visitors' passwords for the proxy
//	wire        the control protocol between the daemon and the proxy
//	traffic     decides from a route's recent requests whether its visitors are served, without I/O
//	table       builds the proxy's routing table, without I/O
//	supervisor  runs this host's proxy, holds its ports and keeps its routing table current
//	certs       obtains and renews the TLS certificates, on the cluster's leader
//	frontcheck  finds a misconfigured CDN or load balancer, for deploy and doctor
//	records     keeps the routes' A and AAAA records in step with the hosts, on the cluster's leader
//	dnsprovider reads and changes records at DNS providers
//	status      the API's back end for the status of routes, the settings and the access logs
//
// A route maps a domain name and path to a port of a service, and is declared in a label of that service. The
// replicas of such services and all proxies are attached to one internal overlay, the edge network.
//
// Each host publishes a record for each of its endpoints on that network. A replica is an upstream of the proxies
// while its record says that it is ready to serve. Before a replica is stopped, its host withdraws that statement and
// waits for the other hosts. Each host acknowledges only after its proxy has dropped the upstream, so the replica
// stops only after the last request was sent to it.
package edge
