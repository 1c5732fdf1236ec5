package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems that show in the answers to requests.
var (
	RouteFailing = declare(Routes, Problem{
		Code:        "route-failing",
		Severity:    api.SeverityError,
		Headline:    "Visitors of {route} are not served",
		Meaning:     "Its check keeps failing, or a fifth of the recent requests got a 5xx status or no answer. A path that has never worked counts once.",
		Cure:        "minictl doctor {route}",
		One:         "1 route fails",
		Many:        "%d routes fail",
		ExplainedBy: ServiceFailures,
	})

	RouteMaintenance = declare(Routes, Problem{
		Code:     "route-maintenance",
		Severity: api.SeverityNote,
		Headline: "Visitors of {route} get its maintenance page",
		Cure:     "minictl route maintenance {route} off",
	})

	RouteRejects = declare(Routes, Problem{
		Code:     "route-rejects",
		Severity: api.SeverityWarning,
		Headline: "{route} gives 400 Bad Request",
		Meaning:  api.RejectedAdvice,
		Remedy:   "Allow the name. " + api.CheckAdvice,
	})

	ReplicaHung = declare(Routes, Problem{
		Code:     "replica-hung",
		Severity: api.SeverityWarning,
		Headline: "A replica of {service} answers no requests",
		Meaning:  "It runs, but has answered nothing for 20 seconds while another replica does.",
		Cure:     "minictl service update --force {service}",
		One:      "1 service has a hung replica",
		Many:     "%d services have hung replicas",
	})

	RedirectLoop = declare(Routes, Problem{
		Code:     "redirect-loop",
		Severity: api.SeverityError,
		Headline: "{route} redirects endlessly",
		Meaning:  "The cluster or the application does not learn that the visitor already uses HTTPS.",
		Remedy:   "Trust the CDN or load balancer, or have the application trust X-Forwarded-Proto.",
	})

	AddressForgeable = declare(Routes, Problem{
		Code:     "address-forgeable",
		Severity: api.SeverityWarning,
		Headline: "Visitors of {name} can claim any address",
		Meaning:  "A trusted proxy does not say who its clients are, so their own headers are believed.",
		Remedy:   "Have the proxy send the PROXY protocol on both ports or add to X-Forwarded-For, or stop trusting it.",
	})

	RouteToTLS = declare(Routes, Problem{
		Code:     "route-to-tls",
		Severity: api.SeverityError,
		Headline: "The route {route} leads to a TLS port",
		Meaning:  "The proxies speak plain HTTP to replicas.",
		Remedy:   "Lead the route to the application's port for plain HTTP.",
	})
)
