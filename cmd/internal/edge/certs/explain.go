package certs

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"

	"github.com/mholt/acmez/v3/acme"

	"github.com/minictl/minictl/cmd/internal/api/routing"
)

// validationFailure is the ACME problem with which the CA has rejected the validation of a domain name.
type validationFailure struct {
	Type   string
	Detail string
}

// explain tells the user why the validation has failed and what to do. probe is the result of the leader's own
// request for an HTTP challenge.
func (f validationFailure) explain(probe ProbeResult, known knownAddrs) string {
	probeFoundBadAddress := len(probe.Answers) > 0 && !probe.Passed()
	bothFoundNoRecord := probe.hasNoDNSRecord() && f.Type == acme.ProblemTypeDNS

	var advice string
	switch {
	case f.Type == acme.ProblemTypeCAA:
		advice = caaAdvice(probe.Name)
	case f.Type == acme.ProblemTypeDNS && probe.hasOnlyPrivateAddrs():
		advice = fmt.Sprintf("the CA finds no public address for %s: add one in the public DNS, or use DNS challenges with `%s`",
			probe.Name, routing.AddDNSCommand(probe.Name))
	case f.Type == acme.ProblemTypeDNS && !bothFoundNoRecord:
		// This type stands for any failed lookup, not only for a missing record.
		advice = fmt.Sprintf("the CA's DNS lookup for %s has failed: check that its public name servers know the name, "+
			"that they answer queries for CAA records, and that its DNSSEC is valid", probe.Name)
	case probeFoundBadAddress || bothFoundNoRecord:
		// The probe's finding is more precise than the CA's message.
		advice = probe.problem(known)
	case f.Type == acme.ProblemTypeConnection:
		advice = fmt.Sprintf("the CA cannot reach port 80 of %s: "+
			"point all its A and AAAA records to hosts of the cluster, and open that port", probe.Name)
	default:
		advice = fmt.Sprintf("the CA has reached another server for %s: "+
			"point all its A and AAAA records to hosts of the cluster", probe.Name)
	}

	isAboutDNS := f.Type == acme.ProblemTypeDNS || f.Type == acme.ProblemTypeCAA
	if probe.hasNoDNSRecord() && !isAboutDNS {
		advice += "; the leader finds no A or AAAA record for it"
	}
	return f.quoteAfter(advice)
}

// quoteAfter appends the CA's own words to advice.
func (f validationFailure) quoteAfter(advice string) string {
	return fmt.Sprintf("%s (the CA says: %s)", advice, f.Detail)
}

func caaAdvice(name string) string {
	return fmt.Sprintf("a CAA record of %s or of a name above it forbids this CA: add one that names it", name)
}

// explainError tells the user why a request to the ACME server at directory has failed. The same cause gives the same
// text each time, because each new text is stored and logged.
func explainError(directory string, err error) string {
	if setupErr, ok := errors.AsType[setupError](err); ok {
		return setupErr.Error()
	}
	if problem := problemOf(err); problem.Type != "" {
		return explainProblem(problem)
	}

	if _, ok := errors.AsType[x509.UnknownAuthorityError](err); ok {
		return fmt.Sprintf("the certificate of %s is of an unknown CA: "+
			"run `minictl cluster update --acme-ca FILE` with its root", directory)
	}
	if certErr, ok := errors.AsType[x509.CertificateInvalidError](err); ok && certErr.Reason == x509.Expired {
		return fmt.Sprintf("the certificate of %s is not valid at the leader's time: check that host's clock", directory)
	}
	if cause := networkCause(err); cause != nil {
		return fmt.Sprintf("the leader cannot reach the CA at %s (%v): check its way out, and --acme-directory", directory, cause)
	}
	return fmt.Sprintf("no certificate from %s: %.300s", directory, err)
}

// networkCause returns the cause of a network error, without the addresses and URLs that vary between requests. It
// returns nil for any other error.
func networkCause(err error) error {
	if dnsErr, ok := errors.AsType[*net.DNSError](err); ok {
		return errors.New("cannot look up " + dnsErr.Name)
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok {
		return opErr.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return errors.New("no answer in time")
	}
	if urlErr, ok := errors.AsType[*url.Error](err); ok {
		return urlErr.Err
	}
	return nil
}

// explainProblem words an error response of the CA for the user.
func explainProblem(problem acme.Problem) string {
	advice := "the CA has refused"
	switch problem.Type {
	case acme.ProblemTypeRateLimited:
		advice = "a rate limit of the CA is reached, and it is asked again when that has passed; " +
			"if previews use up their domain's limit, give them another domain, or a wildcard certificate with ,cert=SECRET"
	case acme.ProblemTypeInvalidContact:
		advice = "the CA refuses the address: run `minictl cluster update --acme-email` with a real one"
	case acme.ProblemTypeRejectedIdentifier:
		advice = "the CA does not certify this name: correct it, or add ,issuer=cluster or ,cert=SECRET to the route"
	case acme.ProblemTypeExternalAccountRequired:
		advice = "the CA wants an external account binding: run `minictl cluster update --acme-eab KEYID,secret=SECRET`"
	}
	return fmt.Sprintf("%s (it says: %s)", advice, problemDetail(problem))
}

// problemOf returns the CA's error response that err wraps, or the zero Problem if there is none.
func problemOf(err error) acme.Problem {
	problem, _ := errors.AsType[acme.Problem](err)
	return problem
}

// problemDetail returns the CA's most specific description of a problem, truncated.
func problemDetail(problem acme.Problem) string {
	if len(problem.Subproblems) > 0 {
		problem = problem.Subproblems[0].Problem
	}
	shortType := strings.TrimPrefix(problem.Type, acme.ProblemTypeNamespace)
	return fmt.Sprintf("%.400s", cmp.Or(problem.Detail, shortType, "nothing"))
}
