package route

import (
	"context"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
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

// Lister is what Await needs of the daemon.
type Lister interface {
	Routes(ctx context.Context, f client.Filters) ([]api.RouteStatus, error)
}

// Await prints the addresses of some services' routes once those answer, or else why they do not yet. If the services have none, it
// asks nothing. It fails no command, since the services run either way.
func Await(ctx context.Context, cl Lister, out, progress io.Writer, services []swarm.ServiceSpec, patience time.Duration) {
	f := filterOf(services)
	if len(f) == 0 {
		return
	}

	for began, said := time.Now(), false; ; {
		all, err := cl.Routes(ctx, f)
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
			announce(out, all, time.Now())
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

func announce(out io.Writer, all []api.RouteStatus, now time.Time) {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	for _, r := range all {
		fmt.Fprintf(w, "  %s\t%s\t%s\n", r.Service, r.URL(), verdict(r, now))
	}
	w.Flush()

	for _, note := range troubles(all, now) {
		fmt.Fprintln(out, note)
	}
}

func verdict(r api.RouteStatus, now time.Time) string {
	c, verb := r.Certificate, "answers"
	if len(r.Answering) == 0 || r.Port != 0 && r.Ready == 0 || c != nil && (c.Serial == "" || c.NotAfter.Before(now)) {
		return "does not answer yet"
	}
	if r.Redirect != "" {
		verb = "redirects to " + r.Redirect
	}

	where := fmt.Sprintf("on %d hosts", len(r.Answering))
	if len(r.Silent) > 0 {
		where = fmt.Sprintf("on %d of %d hosts", len(r.Answering), len(r.Answering)+len(r.Silent))
	} else if len(r.Answering) == 1 {
		where = "on " + r.Answering[0]
	}

	if r.Issuer == api.IssuerCluster {
		where += ", for clients that trust `minictl route ca`"
	}
	return verb + " " + where
}
