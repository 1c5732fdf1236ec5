package certs

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"

	"github.com/mholt/acmez/v3/acme"
)

// validationFailure is why the CA has failed a validation.
type validationFailure struct{ Type, Detail string }

// advice says what to do about it. What the probe has seen at an address is more precise than the CA's words.
func (v validationFailure) advice(r ProbeResult, hosts map[netip.Addr]string) string {
	missing := r.Err == nil && len(r.Answers) == 0

	var what string
	switch {
	case v.Type == acme.ProblemTypeCAA:
		what = fmt.Sprintf("a CAA record of %s or of a name above it forbids this CA: add one that names it", r.Name)
	case len(r.Answers) > 0 && !r.Passed(), missing && v.Type == acme.ProblemTypeDNS:
		what = r.Problem(hosts)
	case v.Type == acme.ProblemTypeDNS:
		what = fmt.Sprintf("the CA finds no A or AAAA record for %s: add one in the public DNS, with the address of a host of the cluster", r.Name)
	case v.Type == acme.ProblemTypeConnection:
		what = fmt.Sprintf("the CA cannot reach port 80 of %s: point all its A and AAAA records to hosts of the cluster, and open that port", r.Name)
	default:
		what = fmt.Sprintf("the CA has reached another server for %s: point all its A and AAAA records to hosts of the cluster", r.Name)
	}

	if missing && v.Type != acme.ProblemTypeDNS && v.Type != acme.ProblemTypeCAA {
		what += "; the leader finds no A or AAAA record for it"
	}
	return fmt.Sprintf("%s (the CA says: %s)", what, v.Detail)
}

// explain says why a request to the CA has failed, in the same words each time.
func explain(directory string, err error) string {
	if p := problemOf(err); p.Type != "" {
		return refusal(p)
	}

	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Sprintf("the certificate of %s is of an unknown CA: run `minictl cluster update --acme-ca FILE` with its root", directory)
	}
	if e, ok := errors.AsType[x509.CertificateInvalidError](err); ok && e.Reason == x509.Expired {
		return fmt.Sprintf("the certificate of %s is not valid at the leader's time: check that host's clock", directory)
	}

	var cause error
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		cause = errors.New("cannot look up " + e.Name)
	} else if e, ok := errors.AsType[*net.OpError](err); ok {
		cause = e.Err
	} else if errors.Is(err, context.DeadlineExceeded) {
		cause = errors.New("no answer in time")
	} else if e, ok := errors.AsType[*url.Error](err); ok {
		cause = e.Err
	}
	if cause != nil {
		return fmt.Sprintf("the leader cannot reach the CA at %s (%v): check its way out, and --acme-directory", directory, cause)
	}
	return fmt.Sprintf("no certificate from %s: %.300s", directory, err)
}

func refusal(p acme.Problem) string {
	what := map[string]string{
		acme.ProblemTypeRateLimited:             "a rate limit of the CA is reached, and it is asked again when that has passed",
		acme.ProblemTypeInvalidContact:          "the CA refuses the address: run `minictl cluster update --acme-email` with a real one",
		acme.ProblemTypeRejectedIdentifier:      "the CA does not certify this name: correct it, or add ,issuer=cluster or ,cert=SECRET to the route",
		acme.ProblemTypeExternalAccountRequired: "the CA wants an external account binding, which minictl does not support: set another --acme-directory",
	}[p.Type]
	return fmt.Sprintf("%s (it says: %s)", cmp.Or(what, "the CA has refused"), detail(p))
}

// problemOf returns what the CA has answered, or the zero Problem.
func problemOf(err error) acme.Problem {
	p, _ := errors.AsType[acme.Problem](err)
	return p
}

func detail(p acme.Problem) string {
	if len(p.Subproblems) > 0 {
		p = p.Subproblems[0].Problem
	}
	return fmt.Sprintf("%.400s", cmp.Or(p.Detail, strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace), "nothing"))
}
