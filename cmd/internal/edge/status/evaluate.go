package status

import (
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/edge/table"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// pendingRetryWindow is how soon a failed certificate order must be retried for the certificate to count as pending.
const pendingRetryWindow = 15 * time.Second

// evaluator computes the status of routes from data that was loaded beforehand.
type evaluator struct {
	now           time.Time
	settings      object.Edge
	acmeOptions   api.ACMEOptions
	dnsDomains    []api.DNSDomainStatus
	replicaCounts map[string]servicestatus.Count // by service ID
	certificates  map[string]*object.Certificate // by domain name
	hosts         []hostState                    // the hosts that should run a proxy
}

// evaluate returns the status of one route. The route is pending if it lacks something that should arrive without the
// operator's help: its certificate, its DNS records, its first ready replica, or a host's proxy.
func (e evaluator) evaluate(route table.Route) api.RouteStatus {
	count := e.replicaCounts[route.Service.ID]
	status := api.RouteStatus{
		Route:     route.Route,
		Service:   route.Service.Spec.Name,
		Stack:     route.Service.Spec.Labels[api.LabelStack],
		Access:    route.Access,
		Ready:     int(count.Serving),
		Wanted:    int(count.Wanted),
		Answering: []string{},
		Silent:    map[string]string{},

		Maintenance: e.settings.InMaintenance(route.Route),
	}
	for _, replica := range count.Replicas {
		if slices.Contains(replica.ClosedPorts, route.Port) {
			// The replica runs, but does not listen on this route's port. The API calls that deaf.
			status.Ready--
			status.Deaf++
		}
	}

	usesTLS := !route.Plain
	certPending := false
	if usesTLS {
		status.Certificate, certPending = e.evaluateCertificate(route.Route)
	}

	if route.ShadowedBy != nil {
		// An older service has the same route and gets its requests, so there is nothing to wait for.
		status.Shadowed = route.ShadowedBy.Spec.Name
		return status
	}

	// If no certificate is coming, no TLS handshake will succeed, so a replica is not worth waiting for.
	certFailed := usesTLS && status.Certificate.Serial == "" && !certPending
	replicaPending := route.Port != 0 && status.Ready == 0 && status.Wanted > status.Deaf
	status.Pending = certPending || (replicaPending && !certFailed)
	if domain, isKept := api.DNSDomainFor(e.dnsDomains, route.Host); isKept {
		status.DNSTrouble = domain.Trouble(route.Host)
		status.Pending = status.Pending || domain.IsPending(route.Host)
	}

	for _, host := range e.hosts {
		problem, isTransient := e.evaluateHost(host, route, status.Certificate)
		if problem == "" {
			status.Answering = append(status.Answering, host.name)
			continue
		}

		status.Silent[host.name] = problem
		if isTransient {
			status.Pending = true
		}
	}
	slices.Sort(status.Answering)
	return status
}

// evaluateHost returns why the host does not serve the route, or "" if it does. cert is nil for a route without TLS.
func (e evaluator) evaluateHost(host hostState, route table.Route, cert *api.CertificateStatus) (problem string, isTransient bool) {
	if host.problem != "" {
		return host.problem, host.problemIsTransient
	}
	if problem := host.firewallProblem(route.Route); problem != "" {
		return problem, false
	}
	if route.Awaited != "" {
		return route.Name() + " stays closed without the route " + route.Awaited + ", whose auth or allow it inherits: deploy its stack again", false
	}
	if !host.routes[route.ToWire(e.settings)] {
		return "its proxy does not have the route yet", true
	}
	if cause := host.secretErrors[route.Access.Auth]; cause != "" {
		return "its proxy lets nobody in, for lack of the passwords in secret " + route.Access.Auth + ": " + printable(cause), false
	}

	isIssued := cert != nil && cert.Serial != ""
	if isIssued && host.serials[route.Host] != cert.Serial {
		return "its proxy does not have the certificate yet", true
	}
	return "", false
}

// evaluateCertificate returns the status of the route's certificate. pending is true if the route has no valid
// certificate from the issuer that it asks for, but should get one soon.
func (e evaluator) evaluateCertificate(route api.Route) (status *api.CertificateStatus, pending bool) {
	status = &api.CertificateStatus{}
	stored := e.certificates[route.Host]
	if stored != nil {
		status.Error = stored.Error
		status.Next = stored.Next
		if leaf := stored.Leaf(); leaf != nil {
			status.Serial = leaf.SerialNumber.Text(16)
			status.Issuer = printable(leaf.Issuer.CommonName)
			status.NotBefore = leaf.NotBefore
			status.NotAfter = leaf.NotAfter
		}
	}

	usesACME := route.Issuer == api.IssuerACME
	if usesACME {
		domain, _ := e.acmeOptions.DNSDomainOf(route.Host)
		status.DNSProvider = domain.Provider

		if missing := routing.MissingSetting(route.Host, e.settings.EdgeSettings, e.acmeOptions); missing != "" {
			status.Error = missing
			status.Next = time.Time{}
			return status, false
		}
	}

	needsCertificate := status.Serial == "" || stored.Issuer != route.Issuer || status.NotAfter.Before(e.now)
	retriesSoon := usesACME && status.Next.Before(e.now.Add(pendingRetryWindow))
	return status, needsCertificate && (status.Error == "" || retriesSoon)
}
