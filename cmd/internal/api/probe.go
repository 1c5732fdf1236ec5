package api

import (
	"net/http"
	"net/netip"
	"strconv"
	"strings"
)

// ProbeResult is the outcome of one HTTP request that minictl has sent to an application. Either Status or Failure is set.
type ProbeResult struct {
	Status  int          `json:",omitempty"` // of the last response, after redirects
	Loop    bool         `json:",omitempty"` // the redirects do not end
	Failure ProbeFailure `json:",omitempty"`
}

// ProbeFailure says why a request or a connection got no answer.
type ProbeFailure string

// The failures of a probe.
const (
	ProbeRefused ProbeFailure = "refused" // there was no connection
	ProbeTimeout ProbeFailure = "timeout"
	ProbeClosed  ProbeFailure = "closed" // the connection ended without an HTTP response
	ProbeTLS     ProbeFailure = "tls"    // the port expects TLS instead of plain HTTP
)

// Grade ranks the answers to a route's check. The deploy, the status and doctor all judge by it.
type Grade int

// The grades, worst first. Their numbers are stored.
const (
	GradeBroken   Grade = iota // 5xx, endless redirects, or no HTTP
	GradeSlow                  // no answer in time
	GradeRejected              // 400, as for a host name that the application does not allow; but some sound servers always answer so
	GradeAnswered              // another 4xx, as from an API without a front page
	GradeGood
)

// Grade ranks the result of a route's check. A path that the user has named must not give 4xx.
func (r ProbeResult) Grade(route Route) Grade {
	switch {
	case r.Failure == ProbeTimeout:
		return GradeSlow
	case r.Status == 0, r.Loop, r.Status >= http.StatusInternalServerError:
		return GradeBroken
	case r.Status < http.StatusBadRequest:
		return GradeGood
	case route.HasCheckPath():
		return GradeBroken
	case r.Status == http.StatusBadRequest:
		return GradeRejected
	}
	return GradeAnswered
}

// FailsAfter reports whether a route with this grade fails, given the best grade that it is known to have had.
func (g Grade) FailsAfter(before Grade) bool {
	return g < GradeRejected || (g == GradeRejected && before > g)
}

// Fails reports whether the result fails a route's check, whatever that has given before.
func (r ProbeResult) Fails(route Route) bool { return r.Grade(route).FailsAfter(GradeBroken) }

// CheckAdvice names the option that overrides minictl's choice of a path.
const CheckAdvice = "To judge the route by another path, give it the option check=/PATH, or check=off."

// RejectedAdvice is what to do about GradeRejected.
const RejectedAdvice = "Applications give 400 for a host name that they do not allow, as with Django's ALLOWED_HOSTS."

// String completes the sentence "The request gets …". It quotes nothing that an application or a worker has sent.
func (r ProbeResult) String() string {
	switch {
	case r.Loop:
		return "endless redirects"
	case r.Status > 0:
		return strings.TrimSpace(strconv.Itoa(r.Status) + " " + http.StatusText(r.Status))
	case r.Failure == ProbeRefused:
		return "no connection"
	case r.Failure == ProbeTLS:
		return "no answer, because the routed port expects TLS: lead the route to a port with plain HTTP"
	case r.Failure == ProbeClosed:
		return "no HTTP response"
	}
	return "no answer"
}

// LoopAdvice is what to do about an application that redirects endlessly.
const LoopAdvice = "Have the application trust the header X-Forwarded-Proto from the subnet of the network " + EdgeNetwork +
	", and check the URL that it is configured with."

// LoopCure is the command that goes with LoopAdvice.
const LoopCure = "minictl network inspect -f '{{(index .IPAM.Config 0).Subnet}}' " + EdgeNetwork

// ReplicaProbe is what one replica has answered to a request for one route.
type ReplicaProbe struct {
	Route   Route
	Task    string // ID
	Healthy bool   // the replica has a health check, and passes it
	Result  ProbeResult
	// VisitorsFail is set if the proxies see many of the latest requests for the route fail.
	VisitorsFail bool
}

// ProbeRequest is the body of POST /cluster/probes, a minictl extension. It names the addresses to try.
type ProbeRequest struct {
	Routes []RouteProbe `json:",omitempty"`
	Ports  []PortProbe  `json:",omitempty"`
}

// RouteProbe asks for a route's URL to be requested from one host's proxy.
type RouteProbe struct {
	Host  string // the host's name
	Route string // see Route.Name
}

// PortProbe asks a host to connect to one of its own TCP ports.
type PortProbe struct {
	Host string     // the host's name
	IP   netip.Addr `json:",omitzero"` // by default, the host's address in the cluster
	Port uint16
}

// ProbeResponse has the results of a ProbeRequest, in the same order. An element is nil if its address could not be tried.
type ProbeResponse struct {
	Routes []*ProbeResult
	Ports  []*ProbeFailure // empty for a port that has accepted the connection

	// Findings are the faults of a CDN or load balancer in front of the routes, which a host's own request does not pass.
	Findings []Finding `json:",omitempty"`
}
