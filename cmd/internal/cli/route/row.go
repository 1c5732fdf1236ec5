package route

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"

	"github.com/minictl/minictl/cmd/internal/api"
)

// row is a route as templates see it.
type row struct {
	formatter.HeaderContext
	r   api.RouteStatus
	now time.Time
}

// MarshalJSON serves --format json.
func (r *row) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// Name is what --route-rm takes.
func (r *row) Name() string { return r.r.Name() }

// URL is what a visitor types.
func (r *row) URL() string { return r.r.URL() }

// Route is what --route-add takes.
func (r *row) Route() string { return r.r.Route.String() }

// Service is the full name.
func (r *row) Service() string { return r.r.Service }

// Stack is empty outside one.
func (r *row) Stack() string { return r.r.Stack }

// Target is the container's port, or the name that is redirected to.
func (r *row) Target() string {
	if r.r.Redirect != "" {
		return "to " + r.r.Redirect
	}
	return fmt.Sprint("port ", r.r.Port)
}

// Options names the options that hold for the route. It leaves out their values, which Route has, except for off and private.
func (r *row) Options() string {
	var names []string
	for _, text := range r.r.Texts() {
		if text != "auth=off" && text != "allow=off" && text != "allow=private" {
			text, _, _ = strings.Cut(text, "=")
		}
		names = append(names, text)
	}
	if r.r.Access.AuthFrom != "" {
		names = append(names, "auth(inherited)")
	}
	if r.r.Access.AllowFrom != "" {
		names = append(names, "allow(inherited)")
	}
	if r.r.Access.ByName {
		names = append(names, "allow=private")
	}
	return strings.Join(slices.Compact(names), ",")
}

// Auth names the secret with the route's passwords, be it the route's own or an inherited one.
func (r *row) Auth() string { return r.r.Access.Auth }

// Allow lists the addresses that are let in, separated by commas. It is empty if all are.
func (r *row) Allow() string { return strings.ReplaceAll(r.r.Access.Allow, " ", ",") }

// Replicas are the ready ones of those that are wanted. A redirect needs none.
func (r *row) Replicas() string {
	if r.r.Redirect != "" {
		return "-"
	}
	return fmt.Sprintf("%d/%d", r.r.Ready, r.r.Wanted)
}

// Certificate is its state in a few words.
func (r *row) Certificate() string {
	c := r.r.Certificate
	switch {
	case c == nil:
		return "none (http)"
	case c.Serial == "" && c.Error == "":
		return "pending"
	case c.Serial == "":
		return "missing"
	case c.NotAfter.Before(r.now):
		return "expired " + c.NotAfter.Local().Format(time.DateOnly)
	}
	return "expires " + c.NotAfter.Local().Format(time.DateOnly)
}

func (r *row) certificate() api.CertificateStatus {
	if r.r.Certificate == nil {
		return api.CertificateStatus{}
	}
	return *r.r.Certificate
}

// Issuer is the name of the certificate's CA.
func (r *row) Issuer() string { return r.certificate().Issuer }

// Serial is the certificate's, in hexadecimal.
func (r *row) Serial() string { return r.certificate().Serial }

// Expires is in RFC 3339, or empty.
func (r *row) Expires() string {
	if r.Serial() == "" {
		return ""
	}
	return r.certificate().NotAfter.UTC().Format(time.RFC3339)
}

// Error is why there is no certificate, or no new one.
func (r *row) Error() string { return r.certificate().Error }

// Hosts are those that answer, of those that should.
func (r *row) Hosts() string {
	return fmt.Sprintf("%d/%d", len(r.r.Answering), len(r.r.Answering)+len(r.r.Silent))
}

// Silent names the hosts that do not answer, separated by commas.
func (r *row) Silent() string { return strings.Join(slices.Sorted(maps.Keys(r.r.Silent)), ",") }
