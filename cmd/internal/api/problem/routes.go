package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of routes, their proxies and their certificates.
var (
	ProxyDown = declare(Routes, Problem{
		Code:     "proxy-down",
		Severity: api.SeverityError,
		Headline: "{host} does not answer on ports 80 and 443",
		Meaning:  "Its proxy does not run, as when another program has a port.",
		Remedy:   "If another program has a port, stop it or opt the host out.",
		One:      "1 host does not serve the routes",
		Many:     "%d hosts do not serve the routes",
	})

	ProxyFirewall = declare(Routes, Problem{
		Code:     "proxy-firewall",
		Severity: api.SeverityError,
		Headline: "The firewall of {host} drops visitors' connections",
		Meaning:  "It closes port 80 or 443.",
		Remedy:   "Open the ports.",
	})

	ProxyStale = declare(Routes, Problem{
		Code:     "proxy-stale",
		Severity: api.SeverityWarning,
		Headline: "The proxy of {host} is out of date",
		Meaning:  "It lacks a route, or the stored certificate.",
		Remedy:   "Restore the host's contact with the leader.",
	})

	NoProxy = declare(Routes, Problem{
		Code:     "no-proxy",
		Severity: api.SeverityError,
		Headline: "No host answers on ports 80 and 443",
		Meaning:  "All are opted out, or are workers without the label io.minictl.edge=true.",
		Remedy:   "Give one that label.",
	})

	NoCertificate = declare(Routes, Problem{
		Code:     "no-certificate",
		Severity: api.SeverityError,
		Headline: "{name} has no certificate",
		Meaning:  "This is a warning during the first attempt.",
		Remedy:   "If an attempt has failed, correct what its error names.",
		One:      "1 name lacks a certificate",
		Many:     "%d names lack a certificate",
	})

	CertificateExpires = declare(Routes, Problem{
		Code:     "certificate-expires",
		Severity: api.SeverityError,
		Headline: "The certificate of {name} needs renewal",
		Meaning:  "This is a warning until it has expired.",
		Remedy:   "Correct what keeps it from being renewed. If it is your own, replace its secret.",
		One:      "1 certificate needs renewal",
		Many:     "%d certificates need renewal",
	})

	RenewalFailed = declare(Routes, Problem{
		Code:     "renewal-failed",
		Severity: api.SeverityWarning,
		Headline: "The certificate of {name} could not be renewed",
		Meaning:  "It is still valid.",
		Remedy:   "If an attempt has failed, correct what its error names.",
	})

	NoACMEAddress = declare(Routes, Problem{
		Code:     "no-acme-address",
		Severity: api.SeverityError,
		Headline: "No certificate is ordered for {name}",
		Meaning:  "The cluster has no e-mail address for the CA.",
		Cure:     "minictl cluster update --acme-email YOU@EXAMPLE.COM",
	})

	RouteShadowed = declare(Routes, Problem{
		Code:     "route-shadowed",
		Severity: api.SeverityWarning,
		Headline: "Another service gets the requests for {route}",
		Meaning:  "Two services have the same route.",
		Remedy:   "Remove it from one of them.",
		One:      "1 route is shadowed",
		Many:     "%d routes are shadowed",
	})

	NoRoute = declare(Routes, Problem{
		Code:     "no-route",
		Severity: api.SeverityError,
		Headline: "No service has a route for {address}",
		Remedy:   "Add the route.",
	})

	NoRecord = declare(Routes, Problem{
		Code:     "no-record",
		Severity: api.SeverityError,
		Headline: "{name} has no address in DNS",
		Remedy:   "Add an A record for each host that is to get visitors.",
	})

	WrongRecord = declare(Routes, Problem{
		Code:     "wrong-record",
		Severity: api.SeverityError,
		Headline: "A DNS record of {name} does not lead to the cluster",
		Remedy:   "Correct or remove the record.",
	})

	HostOptedOut = declare(Routes, Problem{
		Code:     "host-opted-out",
		Severity: api.SeverityError,
		Headline: "A DNS record points to {host}, which has no proxy",
		Remedy:   "Remove the record, or give the host the label io.minictl.edge=true.",
	})

	PortIntercepted = declare(Routes, Problem{
		Code:     "port-intercepted",
		Severity: api.SeverityError,
		Headline: "Something other than the proxy answers on {host}",
		Meaning:  "A NAT rule leads port 80 or 443 elsewhere.",
		Remedy:   "Remove the rule.",
	})
)
