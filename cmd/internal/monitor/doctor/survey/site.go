package survey

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/certs"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// routes returns all of the cluster's.
func (s *Survey) routes(ctx context.Context) ([]api.RouteStatus, error) {
	if s.edge == nil || !s.cluster.Self().Addr.IsValid() {
		return nil, nil
	}
	return s.edge.Routes(ctx)
}

// isRouted reports whether a name that could be a service's is a route's.
func (s *Survey) isRouted(ctx context.Context, name string) bool {
	if s.cluster.Self().IsWorker() {
		return false
	}
	routes, _ := s.routes(ctx) // or else it is reported as no service's
	return slices.ContainsFunc(routes, func(r api.RouteStatus) bool { return strings.EqualFold(r.Host, name) })
}

// toSite follows a visitor's request. Only a name with a route is looked up and connected to.
func (t *tracer) toSite(ctx context.Context) error {
	at, err := doctor.ParseAddress(t.req.To)
	if err != nil {
		return fmt.Errorf("%s: %w: %w", t.req.To, err, errdefs.ErrInvalidArgument)
	}
	if self := t.s.cluster.Self(); self.IsWorker() {
		return unseenError("Only managers know the routes' replicas and certificates.")
	} else if self.Witness {
		return fmt.Errorf("a witness knows no routes: run this on %s: %w", t.s.manager(), errdefs.ErrInvalidArgument)
	}

	routes, err := t.s.routes(ctx)
	if err != nil {
		return err
	}
	route, ok := doctor.RouteOf(at, routes)
	if !ok && object.TaskOf(t.req.To) != "" { // a replica's name
		t.step("service "+t.req.To, "", doctor.NoService(t.req.To))
		return nil
	}
	if !ok {
		t.step("route", "", doctor.NoRoute(at, routes))
		return nil
	}
	t.checkRoute(route, routes)

	settings, err := t.s.edge.Settings(ctx)
	if err != nil {
		return err
	}
	site := doctor.Site{
		Name: at.Host, Route: route, Self: t.report.Self, Fronted: len(settings.TrustedProxies) > 0,
		Proxies: t.s.proxies(ctx, proxyRequest{route.Host, route.Path}),
	}

	before := len(t.report.Findings)
	named, entry := t.checkDNS(ctx, site, settings)
	t.checkPorts(site, named)
	t.checkCertificate(route, settings, slices.ContainsFunc(t.report.Findings[before:], isError))
	if route.Redirect == "" {
		if err := t.checkTargets(ctx, site); err != nil {
			return err
		}
	}

	// After an error, a visitor's request would only fail for the same reason.
	hasCertificate := route.Plain || route.Certificate.Serial != ""
	if entry.IsValid() && hasCertificate && !slices.ContainsFunc(t.report.Findings[before:], isError) {
		t.checkVisit(ctx, site, at, entry, routes)
	}
	return nil
}

func isError(f api.Finding) bool { return f.Severity == api.SeverityError }

// checkRoute reports the other services that have the same route.
func (t *tracer) checkRoute(route api.RouteStatus, routes []api.RouteStatus) {
	var shadowed []api.Finding
	for _, r := range routes {
		if r.Name() == route.Name() {
			shadowed = append(shadowed, doctor.CheckShadow(r)...)
		}
	}
	t.step("route", route.String()+", of "+route.Service, shadowed)
}

// checkDNS returns the hosts that the name's records point to, and one of its addresses that takes visitors' connections.
func (t *tracer) checkDNS(ctx context.Context, site doctor.Site, settings object.Edge) (named []string, entry netip.Addr) {
	if strings.HasPrefix(site.Name, "*.") {
		t.skip("DNS", "give one of the wildcard's names")
		return nil, entry
	}

	records, err := t.s.visit(ctx, site, settings.Thumbprint)
	if len(records) == 0 {
		t.step("DNS", "", site.NoRecord(err))
	}

	for _, r := range records {
		what := r.Type() + " " + r.Addr.String()
		if verdict, findings := site.CheckRecord(r); verdict != "" || len(findings) > 0 {
			t.step(what, verdict, findings)
		} else {
			t.skip(what, "it is no host's address, and what answers there may or may not lead to the cluster")
		}

		contact := r.Secure
		if site.Route.Plain {
			contact = r.Plain
		}
		if contact == doctor.Answered && !entry.IsValid() {
			entry = r.Addr
		}

		if host, ok := site.Owner(r.Addr); ok {
			named = append(named, host.Host)
		} else {
			named = append(named, "") // any
		}
	}
	return named, entry
}

// visit looks the site's name up, and connects to both ports of each address.
func (s *Survey) visit(ctx context.Context, site doctor.Site, thumbprint string) ([]doctor.Record, error) {
	reach := certs.Prober{}.Probe(ctx, site.Name, thumbprint)
	contacts := map[certs.Outcome]doctor.Contact{
		certs.Passed: doctor.Answered, certs.Foreign: doctor.Answered,
		certs.Refused: doctor.Closed, certs.Silent: doctor.Silent, certs.Unrouted: doctor.Unreachable,
	}

	out := make([]doctor.Record, len(reach.Answers))
	var wg sync.WaitGroup
	for i, a := range reach.Answers {
		r := &out[i]
		r.Addr, r.Plain, r.Passed = a.Addr, contacts[a.Outcome], a.Outcome == certs.Passed
		r.Asked = thumbprint != "" && site.Route.Issuer == api.IssuerACME
		wg.Go(func() { r.Secure, r.Serial = handshake(ctx, site.Name, a.Addr) })
	}
	wg.Wait()
	return out, reach.Err
}

// handshakeTime bounds a connection to port 443.
const handshakeTime = 5 * time.Second

// handshake returns the serial of the certificate that an address has for a name, if any.
func handshake(ctx context.Context, name string, addr netip.Addr) (doctor.Contact, string) {
	ctx, cancel := context.WithTimeout(ctx, handshakeTime)
	defer cancel()

	raw, err := new(net.Dialer).DialContext(ctx, "tcp", netip.AddrPortFrom(addr, 443).String())
	if err != nil {
		return contactOf(err), ""
	}

	conn := tls.Client(raw, &tls.Config{ServerName: name, InsecureSkipVerify: true}) //nolint:gosec // it is compared with the stored one
	defer conn.Close()
	if conn.HandshakeContext(ctx) != nil {
		return doctor.Answered, ""
	}
	leaf := conn.ConnectionState().PeerCertificates[0]
	if leaf.Subject.CommonName == wire.ProvisionalName {
		return doctor.Answered, ""
	}
	return doctor.Answered, leaf.SerialNumber.Text(16)
}

// checkPorts reports on each host. The faults of one that gets no visitors are warnings.
func (t *tracer) checkPorts(site doctor.Site, named []string) {
	if findings := doctor.CheckAnyProxy(site.Proxies); len(findings) > 0 {
		t.step("ports 80 and 443", "", findings)
		return
	}

	for _, p := range site.Proxies {
		what, findings := "ports of "+p.Host, p.Check()
		if len(named) > 0 && !slices.Contains(named, "") && !slices.Contains(named, p.Host) {
			for i := range findings {
				findings[i].Severity = api.SeverityWarning
			}
		}

		switch {
		case !p.Heard:
			t.skip(what, "its daemon does not respond")
		case p.Wanted:
			t.step(what, "80 and 443", append(findings, p.CheckTable(site.Route)...))
		}
	}
}

// checkCertificate reports on the stored certificate. If the CA's way is blocked, that is all there is to say of a missing one.
func (t *tracer) checkCertificate(r api.RouteStatus, settings object.Edge, blocked bool) {
	const what = "certificate"
	c := r.Certificate
	if c == nil {
		return
	}

	findings := doctor.CheckACME(r, settings.EdgeSettings)
	if len(findings) == 0 && blocked && c.Serial == "" && r.NeedsHTTPChallenge() {
		t.skip(what, "none is issued until the above is mended")
		return
	}

	if len(findings) == 0 {
		findings = doctor.CheckCertificate(r, t.s.now())
	}
	if len(findings) == 0 {
		findings = doctor.CheckRenewal(r)
	}
	t.step(what, fmt.Sprintf("by %s, until %s", c.Issuer, c.NotAfter.UTC().Format(time.DateOnly)), findings)
}

// checkTargets reports on the route's replicas, and on the proxies' paths to them.
func (t *tracer) checkTargets(ctx context.Context, site doctor.Site) error {
	r := site.Route
	found, err := t.s.listServices(ctx, named(r.Service))
	if err != nil || len(found) == 0 {
		return err
	}
	service := found[0]

	// One that does not listen on the routed port is slow to become ready.
	replicas := service.Replicas
	if len(replicas) == 0 {
		replicas = service.Starting
	}

	var findings []api.Finding
	for _, replica := range replicas {
		if c, err := t.s.inspectReplica(ctx, replica); err != nil {
			t.skip("replica on "+replica.Host, "its host does not respond")
		} else {
			findings = append(findings, doctor.CheckListener(r, c)...)
		}
	}
	if len(findings) == 0 {
		findings = service.CheckReplicas()
	}
	if !t.step("replicas of "+r.Service, fmt.Sprintf("%d on port %d", len(service.Replicas), r.Port), findings) {
		return nil
	}
	if !t.checkAnswers(ctx, r) || len(site.Proxies) == 1 {
		return nil
	}

	facts, err := t.hosts()
	if err != nil {
		return err
	}

	for _, p := range site.Proxies {
		for _, to := range site.Proxies {
			if p.Running && to.Heard && p.Host != to.Host && service.RunsOn(to.Host) {
				findings = append(findings, broken(facts.Between(p.Host, to.Host))...)
			}
		}
	}
	t.step("from the proxies to the replicas", "", findings)
	return nil
}
