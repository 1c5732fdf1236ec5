package doctor

import (
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/routing"
)

const (
	day = 24 * time.Hour
	// expiryNotice is how long before its end a certificate is a problem.
	expiryNotice = 14 * day
)

// Expiring reports whether the route's certificate ends within 14 days. A short-lived one that the leader renews does not count until
// that has failed, or is overdue: a CA may put it off until a sixth of its life is left.
func Expiring(r api.RouteStatus, now time.Time) bool {
	c := r.Certificate
	if c == nil || c.Serial == "" {
		return false
	}

	notice := expiryNotice
	if r.Issuer != api.IssuerSecret && c.Error == "" {
		notice = min(notice, c.NotAfter.Sub(c.NotBefore)/6)
	}
	return c.NotAfter.Sub(now) < notice
}

// CheckCertificate returns a finding if the route's name lacks a certificate, or soon will.
func CheckCertificate(r api.RouteStatus, now time.Time) []api.Finding {
	c := r.Certificate
	f := problem.CertificateExpires.New(r.Host, api.Finding{})
	switch {
	case c == nil:
		return nil
	case c.Serial == "":
		f = problem.NoCertificate.New(r.Host, api.Finding{})
		f.Cause = r.Host + " has no certificate" + reasonOr(c.Error, "it is being made")
		if c.Error == "" {
			f.Severity = api.SeverityWarning
		}
	case now.After(c.NotAfter):
		f.Cause = fmt.Sprintf("The certificate of %s expired on %s%s", r.Host, minute(c.NotAfter), unrenewed(r))
	case Expiring(r, now):
		f.Severity = api.SeverityWarning
		f.Cause = fmt.Sprintf("The certificate of %s expires on %s%s", r.Host, minute(c.NotAfter), unrenewed(r))
	default:
		return nil
	}

	if r.Issuer == api.IssuerSecret && problem.CertificateExpires.Is(f) {
		f.Advice = fmt.Sprintf("Put a new one into the secret with `minictl secret update %s FILE`.", r.Cert)
		if r.Stack != "" {
			f.Advice += " If a compose file declares that secret, replace its file and deploy instead."
		}
	} else {
		f.Advice = nextAttempt(c)
	}
	return []api.Finding{f}
}

// CheckRenewal returns a finding if a certificate that is still good could not be replaced.
func CheckRenewal(r api.RouteStatus) []api.Finding {
	c := r.Certificate
	if c == nil || c.Error == "" {
		return nil
	}

	return []api.Finding{problem.RenewalFailed.New(r.Host, api.Finding{
		Advice: nextAttempt(c),
		Cause:  fmt.Sprintf("The certificate of %s is good until %s%s", r.Host, minute(c.NotAfter), unrenewed(r)),
	})}
}

// CheckACME returns a finding if the route needs a CA that the cluster may not contact.
func CheckACME(r api.RouteStatus, s api.EdgeSettings) []api.Finding {
	if r.Issuer != api.IssuerACME || routing.Orders(s) {
		return nil
	}

	return []api.Finding{problem.NoACMEAddress.New(r.Host, api.Finding{
		Cause: fmt.Sprintf("No certificate is ordered for %s until the cluster has an e-mail address for Let's Encrypt.", r.Host),
	})}
}

// unrenewed ends a sentence with why there is no newer certificate.
func unrenewed(r api.RouteStatus) string {
	if r.Certificate.Error == "" {
		return "."
	}
	return ", and was not replaced" + reasonOr(r.Certificate.Error, "")
}

func nextAttempt(c *api.CertificateStatus) string {
	if c.Next.IsZero() || c.Error == "" {
		return ""
	}
	return "The next attempt is on " + minute(c.Next) + "."
}

func minute(t time.Time) string { return t.UTC().Format("2006-01-02 at 15:04 UTC") }
