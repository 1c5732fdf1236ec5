package route

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// DefaultTimeout is how long a command waits for routes. A public CA takes seconds.
	DefaultTimeout = 45 * time.Second
	// ShortTimeout is how long one waits that is meant to return soon.
	ShortTimeout = 8 * time.Second

	// grace is for trouble that the command itself may just have ended, such as a port that another service had.
	grace     = 3 * time.Second
	lookEvery = 200 * time.Millisecond
)

// Prober is what Await needs of the daemon.
type Prober interface {
	Routes(ctx context.Context, f client.Filters) ([]api.RouteStatus, error)
	Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error)
}

// Await waits for some services' routes, and prints what a request for each gets, or why none is served yet. If the services have none, it
// asks nothing. It fails no command, since the services run either way.
func Await(ctx context.Context, cl Prober, out, progress io.Writer, services []swarm.ServiceSpec, patience time.Duration) {
	if f := filterOf(services); len(f) > 0 {
		awaitListed(ctx, cl, out, progress, patience, func() ([]api.RouteStatus, error) { return cl.Routes(ctx, f) })
	}
}

// Visitors returns the lines that say what visitors of some services get now, or "" if the services have no routes.
func Visitors(ctx context.Context, cl Prober, services []swarm.ServiceSpec) string {
	var routes strings.Builder
	Await(ctx, cl, &routes, io.Discard, services, ShortTimeout)
	if routes.Len() == 0 {
		return ""
	}
	return "Visitors now get:\n" + routes.String()
}

func awaitListed(ctx context.Context, cl Prober, out, progress io.Writer, patience time.Duration, list func() ([]api.RouteStatus, error)) {
	for began, said := time.Now(), false; ; {
		all, err := list()
		if err != nil {
			fmt.Fprintf(progress, "Cannot tell whether the routes answer: %s. See `minictl route ls`.\n", apierror.Sentence(err))
			return
		}

		waited := time.Since(began)
		i := slices.IndexFunc(all, func(r api.RouteStatus) bool { return r.Pending || waited < grace && mayMend(r) })
		if i >= 0 && waited > grace && !said {
			fmt.Fprintln(progress, "Waiting for", all[i].URL())
			said = true
		}

		if i < 0 || waited >= patience || !wait.Sleep(ctx, lookEvery) {
			results, findings := probe(ctx, cl, all)
			announce(out, all, results, time.Now())
			advise(out, all, results, findings)
			return
		}
	}
}

// mayMend reports whether a route's trouble may be old news. What a CA needs takes longer.
func mayMend(r api.RouteStatus) bool {
	if c := r.Certificate; c != nil && c.Error != "" {
		return r.Issuer != api.IssuerACME
	}
	return len(r.Silent) > 0
}

// isServed reports whether a route has a proxy, a certificate and a replica, as far as it needs them.
func isServed(r api.RouteStatus, now time.Time) bool {
	lacksReplica := r.Port != 0 && r.Ready == 0
	lacksCertificate := r.Certificate != nil && (r.Certificate.Serial == "" || r.Certificate.NotAfter.Before(now))
	return len(r.Answering) > 0 && !lacksReplica && !lacksCertificate
}

// probe requests each route that is served from one of its hosts. It returns the results by the route's name, and what is
// wrong in front of the cluster.
func probe(ctx context.Context, cl Prober, all []api.RouteStatus) (map[string]*api.ProbeResult, []api.Finding) {
	var request api.ProbeRequest
	for _, r := range all {
		if isServed(r, time.Now()) {
			request.Routes = append(request.Routes, api.RouteProbe{Host: r.Answering[0], Route: r.Name()})
		}
	}
	if len(request.Routes) == 0 {
		return nil, nil
	}
	response, err := cl.Probe(ctx, request)
	if err != nil {
		return nil, nil // the routes are shown as not tried
	}

	results := map[string]*api.ProbeResult{}
	for i, asked := range request.Routes {
		results[asked.Route] = response.Routes[i]
	}
	for _, f := range response.Findings {
		if problem.RedirectLoop.Is(f) {
			results[f.Subject] = &api.ProbeResult{Loop: true}
		}
	}
	return results, response.Findings
}

func hasFailed(r api.RouteStatus, result *api.ProbeResult) bool {
	return result != nil && result.Fails(r.Route)
}

func announce(out io.Writer, all []api.RouteStatus, results map[string]*api.ProbeResult, now time.Time) {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	for _, r := range all {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", r.Service, r.URL(), verdict(r, results[r.Name()], now))
	}
	w.Flush()

	if slices.ContainsFunc(all, func(r api.RouteStatus) bool { return r.Access.ByName }) {
		fmt.Fprintln(out, "To open a private name to other addresses, add allow=PREFIX or allow=off to its route.")
	}
	for _, note := range troubles(all, now) {
		fmt.Fprintln(out, note)
	}
}

// advise says what to do about each kind of finding, or else about the first route that has failed.
func advise(out io.Writer, all []api.RouteStatus, results map[string]*api.ProbeResult, findings []api.Finding) {
	printed := map[string]bool{}
	for _, f := range findings {
		if printed[f.Code] {
			continue // one load balancer usually serves all routes
		}
		printed[f.Code] = true
		f = f.SeenFrom("")
		fmt.Fprintln(out, f.Cause, f.Advice)
		if f.Cure != "" {
			fmt.Fprintln(out, "    "+f.Cure)
		}
	}

	isRejected := func(r api.RouteStatus) bool {
		return results[r.Name()] != nil && results[r.Name()].Status == http.StatusBadRequest
	}
	if slices.ContainsFunc(all, isRejected) {
		fmt.Fprintln(out, api.RejectedAdvice, api.CheckAdvice)
	}

	i := slices.IndexFunc(all, func(r api.RouteStatus) bool { return hasFailed(r, results[r.Name()]) })
	if i < 0 || printed[problem.RedirectLoop.Code] {
		return
	}
	if results[all[i].Name()].Loop {
		fmt.Fprintf(out, "Visitors of %s are not served. %s The subnet is:\n    %s\n", all[i].Name(), api.LoopAdvice, api.LoopCure)
	} else {
		fmt.Fprintf(out, "Visitors of %s are not served. The log may say why:\n    minictl service logs %s\n", all[i].Name(), all[i].Service)
	}
}

// verdict says what a route's visitors get. result is nil if the route could not be tried.
func verdict(r api.RouteStatus, result *api.ProbeResult, now time.Time) string {
	if r.Maintenance && result == nil {
		return "shows its maintenance page"
	}
	if !isServed(r, now) {
		return "does not answer yet"
	}
	if r.Maintenance && result != nil {
		return "shows its maintenance page; behind that, it gives " + result.String()
	}
	if hasFailed(r, result) && r.HasCheckPath() {
		return "gives " + result.String() + " for " + r.Check
	}
	if hasFailed(r, result) {
		return "gives " + result.String()
	}

	where := fmt.Sprintf("on %d hosts", len(r.Answering))
	if len(r.Silent) > 0 {
		where = fmt.Sprintf("on %d of %d hosts", len(r.Answering), len(r.Answering)+len(r.Silent))
	} else if len(r.Answering) == 1 {
		where = "on " + r.Answering[0]
	}
	if result == nil {
		where += " (not tried)"
	} else if r.Redirect == "" {
		where += " (" + result.String() + ")"
	}
	where += describeAccess(r)
	if r.Issuer == api.IssuerCluster {
		where += ", for clients that trust `minictl route ca`"
	}

	switch {
	case result == nil:
		return "is set up " + where
	case r.Redirect != "":
		return "redirects to " + r.Redirect + " " + where
	}
	return "answers " + where
}

// describeAccess says who is let in, in clauses that each begin with a comma. It says nothing of an ordinary open route.
func describeAccess(r api.RouteStatus) (text string) {
	switch {
	case r.Access.AuthFrom != "":
		text += ", with the password of " + r.Access.AuthFrom
	case r.Access.Auth != "":
		text += ", with a password"
	case r.AuthOff:
		text += ", without a password"
	}

	switch {
	case r.Access.Allow == api.AllowPrivate:
		text += ", to private addresses only"
	case r.Access.AllowFrom != "":
		text += ", to the addresses that " + r.Access.AllowFrom + " allows"
	case r.Access.Allow != "":
		text += ", to the allowed addresses"
	case r.AllowOff, api.IsPrivateName(r.Host):
		text += ", to all addresses"
	}
	return text
}
