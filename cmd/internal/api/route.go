package api

import (
	"strings"
	"time"
)

// LabelRoutes on a service lists its routes, separated by white space. Changing it replaces no replica.
const LabelRoutes = "io.minictl.routes"

// LabelInherits on a service has a word ROUTE=SHORTER for each of its routes that inherits auth or allow from another service of its
// stack. A deploy sets it. Services come and go one by one, so the route is not served while the shorter one is missing.
const LabelInherits = "io.minictl.inherits"

// LabelEdge on a node is "true" or "false", and says whether the node answers on ports 80 and 443. Without the label, managers do and
// workers do not. A worker that does not answer gets no private key.
const LabelEdge = "io.minictl.edge"

// LabelEdgeProxy marks the containers that run a host's proxy.
const LabelEdgeProxy = "io.minictl.edge-proxy"

// EdgeNetwork is the overlay between the proxies and the replicas of services with routes.
const EdgeNetwork = "minictl-edge"

// Route leads the requests for a name to a service. Its text is [http://]HOST[/PATH]:PORT[,OPTION]..., or, without a port,
// [http://]HOST[/PATH],redirect=HOST.
type Route struct {
	Host  string // lower case, in punycode; may begin with "*."
	Path  string `json:",omitempty"` // whole segments, with no slash at the end
	Port  uint16 `json:",omitempty"`
	Plain bool   `json:",omitempty"` // http://

	Strip    bool   `json:",omitempty"` // the replica gets the path without Path
	Redirect string `json:",omitempty"` // another name

	// Issuer is empty for a plain route. Cert and Key name secrets; Key is empty if Cert holds both.
	Issuer Issuer `json:",omitempty"`
	Cert   string `json:",omitempty"`
	Key    string `json:",omitempty"`

	RouteOptions
}

// Issuer says where a name's certificate comes from.
type Issuer string

// The issuers.
const (
	IssuerACME    Issuer = "acme"
	IssuerCluster Issuer = "cluster" // for private names
	IssuerSecret  Issuer = "secret"
)

// EdgeSettings are what cluster update has set for routes. They are the body of GET and PUT /cluster/edge.
type EdgeSettings struct {
	ACMEEmail     string `json:",omitempty"`
	ACMEDirectory string `json:",omitempty"` // Let's Encrypt's if only the address is set
	ACMECA        string `json:",omitempty"` // in PEM: the roots of the directory's own certificate

	// ACME is nil in the answer of a daemon that does not know these options. A PUT without it leaves them as they are.
	ACME *ACMEOptions `json:",omitempty"`

	TrustedProxies []string `json:",omitempty"` // prefixes
	AccessLog      bool     `json:",omitempty"`
	ManagersOnly   bool     `json:",omitempty"` // workers do not answer, even with LabelEdge

	Version uint64 `json:",omitempty"` // a PUT fails unless it is still that of the GET
}

// RouteStatus is an element of the response to GET /cluster/routes.
type RouteStatus struct {
	Route
	Service string
	Stack   string      `json:",omitempty"`
	Access  RouteAccess `json:",omitzero"`

	Ready, Wanted int                // replicas
	Deaf          int                `json:",omitempty"` // further replicas, which run but do not listen on the route's port
	Certificate   *CertificateStatus `json:",omitempty"` // nil for a plain route

	// Answering names the hosts that serve the route as it is now. Silent gives, by host name, the reason
	// why each other host that should serve the route does not.
	Answering []string
	Silent    map[string]string `json:",omitempty"`
	// Pending is set while a host, the certificate, a DNS record or the first replica is on its way, as opposed to waiting for the operator.
	Pending bool `json:",omitempty"`
	// Shadowed names the service that has the same route, and gets its requests.
	Shadowed string `json:",omitempty"`
	// Maintenance is set while the route's visitors get its 503 page.
	Maintenance bool `json:",omitempty"`
	// DNSTrouble is DNSDomainStatus.Trouble, if the cluster keeps the records of the route's domain.
	DNSTrouble string `json:",omitempty"`
}

// RouteMaintenance is the body of PUT /cluster/routes/maintenance.
type RouteMaintenance struct {
	Name string // HOST[/PATH]; it includes the routes for longer paths
	On   bool
}

// IsRouteWithin reports whether a route's name is parent, or has a path below it.
func IsRouteWithin(name, parent string) bool { return strings.HasPrefix(name+"/", parent+"/") }

// CertificateStatus says what certificate a name has, or why none.
type CertificateStatus struct {
	Serial    string    `json:",omitempty"` // empty if there is none
	Issuer    string    `json:",omitempty"` // its common name
	NotBefore time.Time `json:",omitzero"`
	NotAfter  time.Time `json:",omitzero"`

	DNSProvider DNSProvider `json:",omitempty"` // set if the name gets DNS challenges

	// Error is why the last attempt to get or renew the certificate has failed, or why no attempt is made. It says what to do.
	Error string    `json:",omitempty"`
	Next  time.Time `json:",omitzero"` // of the next attempt; zero during an attempt, and while waiting for the operator
}

// ServeCommand returns the command that has a host answer for routes.
func ServeCommand(host string) string {
	return "minictl node update --label-add " + LabelEdge + "=true " + host
}
