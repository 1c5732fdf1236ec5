package certs

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	orderTimeout = 3 * time.Minute // of an attempt; the next one goes on with the same order
	pollOrder    = time.Second
)

// errGone is for an order that cannot be finished, through no fault of its name.
var errGone = errors.New("the CA has given the order up")

// attemptOrder makes one attempt to get a certificate, and leaves its outcome in r. It fails only if the attempt cannot be stored.
func (t *reconciler) attemptOrder(ctx context.Context, j job, s *session, r *record) error {
	reach := t.Prober.Probe(ctx, j.name, s.thumbprint)
	if r.postponeFirstAttempt(reach, j.ca.clock.now()) {
		t.applyProbe(ctx, r, reach)
		return nil
	}

	r.beginAttempt(j.ca.clock.now())
	if err := saveRecord(ctx, t.Store, r); err != nil {
		return err
	}

	attempt, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	requests, hold := withRetryAfter(attempt)
	chain, err := t.obtain(requests, s, r, j.spec)

	now, problem := j.ca.clock.now(), problemOf(err)
	if err == nil {
		r.setCertificate(j.spec, r.Usage.OrderKey, chain...)
		r.recordIssuance(now)
		return nil
	}

	r.Error, r.Attempts.Last = explain(s.Directory, err), now
	switch _, invalid := problem.Resource.(acme.Authorization); {
	case invalid:
		r.recordRefusal(now, validationFailure{problem.Type, detail(problem)})
		t.applyProbe(ctx, r, reach)
	case *hold > 0:
		r.Usage.RetryAfter = now.Add(*hold)
	case errors.Is(err, errGone):
		r.Usage.OrderURL, r.Usage.OrderKey = "", nil
	case problem.Status == http.StatusNotFound && r.Usage.OrderURL != "":
		// Let's Encrypt may not find what it has just made, even the certificate. The next attempt sees whether the order is gone.
	case isTransient(problem):
		j.ca.invalidateSession(s)
	case problem.Type == acme.ProblemTypeUnauthorized && r.Attempts.Failures == 1: // the account may be deactivated
		j.ca.invalidateSession(s)
	default:
		r.recordRefusal(now, validationFailure{})
	}
	return nil
}

// isTransient reports whether the same request may succeed, at least in a new session.
func isTransient(p acme.Problem) bool {
	return p.Type == "" || p.Status >= http.StatusInternalServerError ||
		slices.Contains([]string{acme.ProblemTypeAccountDoesNotExist, acme.ProblemTypeBadNonce, acme.ProblemTypeOrderNotReady}, p.Type)
}

// applyProbe notes a probe's result, and says why the last validation has failed, or why the first would.
func (t *reconciler) applyProbe(ctx context.Context, r *record, reach ProbeResult) {
	hosts, _ := t.members(ctx)

	switch r.recordProbe(reach.Passed()); {
	case r.Attempts.ProbeRecovered && r.Attempts.isPutOff():
		r.Error = ""
	case r.Attempts.ProbeRecovered:
		r.Error = "the last validation has failed, and its cause seems to be gone"
	case r.Attempts.isPutOff():
		r.Error = reach.Problem(hosts) + " (the leader sees it so; the CA, which may see it otherwise, is asked within a minute)"
	default:
		r.Error = r.Attempts.ValidationFailure.advice(reach, hosts)
	}
}

// obtain takes r's order, or a new one, from where it stands to its certificate.
func (t *reconciler) obtain(ctx context.Context, s *session, r *record, w certSpec) ([]*x509.Certificate, error) {
	o, key, err := t.place(ctx, s, r, w)
	for round := 0; err == nil && o.Status != acme.StatusValid; round++ {
		switch o.Status {
		case acme.StatusPending:
			if err = s.authorize(ctx, o); err == nil && round > 0 {
				wait.Sleep(ctx, pollOrder)
			}
		case acme.StatusReady:
			err = s.finalize(ctx, o, r.Name, key)
		case acme.StatusProcessing:
			wait.Sleep(ctx, pollOrder)
		default:
			return nil, s.failure(ctx, o)
		}

		if err == nil {
			o, err = s.GetOrder(ctx, s.account, o)
		}
	}
	if err != nil {
		return nil, err
	}

	chains, err := s.GetCertificateChain(ctx, s.account, o.Certificate)
	if err != nil {
		return nil, err
	}

	b := bundle{keys: []crypto.Signer{key}}
	if err = b.add(chains[0].ChainPEM); err == nil {
		var chain []*x509.Certificate
		if chain, _, err = b.chainFor(r.Name); err == nil {
			return chain, nil
		}
	}
	return nil, acme.Problem{Type: acme.ProblemTypeMalformed, Detail: "its answer is of no use: " + err.Error()}
}

// place returns r's order and its key. If there is none, it places one and stores it.
func (t *reconciler) place(ctx context.Context, s *session, r *record, w certSpec) (o acme.Order, key crypto.Signer, err error) {
	if r.Usage.OrderURL != "" {
		if key, err = unsealKey(t.Sealer, r.Usage.OrderKey); err != nil {
			return o, nil, errGone
		}

		o, err = s.GetOrder(ctx, s.account, acme.Order{Location: r.Usage.OrderURL})
		if p := problemOf(err); !isTransient(p) && p.Type != acme.ProblemTypeRateLimited {
			err = errGone
		}
		return o, key, err
	}

	key, sealed, err := newKey(t.Sealer)
	if err != nil {
		return o, nil, err
	}

	request := acme.Order{Identifiers: []acme.Identifier{{Type: "dns", Value: r.Name}}}
	if d, _ := s.GetDirectory(ctx); d.RenewalInfo != "" && r.isFrom(w) {
		request.Replaces, _ = acme.ARIUniqueIdentifier(r.leaf)
	}

	// CAs differ in how they refuse to replace a certificate that they do not know, or have replaced before.
	o, err = s.NewOrder(ctx, s.account, request)
	p := problemOf(err)
	if request.Replaces != "" && p.Type != "" && p.Type != acme.ProblemTypeRateLimited && p.Status != http.StatusServiceUnavailable {
		o, err = s.NewOrder(ctx, s.account, acme.Order{Identifiers: request.Identifiers})
	}
	if err != nil {
		return o, nil, err
	}

	r.Usage.OrderURL, r.Usage.OrderKey = o.Location, sealed
	return o, key, saveRecord(ctx, t.Store, r)
}

// isFrom reports whether r has a certificate of the ACME server that w wants.
func (r record) isFrom(w certSpec) bool {
	return r.leaf != nil && w.issuer == api.IssuerACME && r.Source == w.source
}

// authorize has the CA validate an order's name, and waits for its verdict.
func (s *session) authorize(ctx context.Context, o acme.Order) error {
	for _, url := range o.Authorizations {
		a, err := s.GetAuthorization(ctx, s.account, url)
		if err != nil {
			return err
		}

		if a.Status == acme.StatusPending {
			i := slices.IndexFunc(a.Challenges, func(c acme.Challenge) bool { return c.Type == acme.ChallengeTypeHTTP01 })
			if i < 0 {
				return acme.Problem{Type: acme.ProblemTypeMalformed, Detail: "it offers no HTTP-01 challenge"}
			}
			if c := a.Challenges[i]; c.Status == acme.StatusPending {
				// Let's Encrypt calls it pending while it validates, and answers a second request with a conflict.
				if _, err := s.InitiateChallenge(ctx, s.account, c); err != nil && problemOf(err).Status != http.StatusConflict {
					return err
				}
			}
		}

		if _, err := s.PollAuthorization(ctx, s.account, a); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) finalize(ctx context.Context, o acme.Order, name string, key crypto.Signer) error {
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{DNSNames: []string{name}}, key)
	if err != nil {
		return err
	}

	if o, err = s.FinalizeOrder(ctx, s.account, o, csr); o.Status == acme.StatusInvalid {
		return s.failure(ctx, o)
	}
	return err
}

// failure returns why an order is invalid.
func (s *session) failure(ctx context.Context, o acme.Order) error {
	for _, url := range o.Authorizations {
		if a, err := s.GetAuthorization(ctx, s.account, url); err == nil && a.Status == acme.StatusInvalid {
			_, err = s.PollAuthorization(ctx, s.account, a)
			return err
		}
	}

	if o.Error != nil && !isTransient(*o.Error) {
		return *o.Error
	}
	return fmt.Errorf("%w as %s", errGone, o.Status)
}

// inquire asks the CA when r's certificate should be renewed. It returns when to ask again.
func (s *session) inquire(ctx context.Context, r *record) time.Duration {
	info, err := s.GetRenewalInfo(ctx, r.leaf)
	if errors.Is(err, acme.ErrUnsupported) {
		return sessionLife
	} else if err != nil {
		return time.Hour
	}

	if w := info.SuggestedWindow; !w.Start.Equal(r.Window.Start) || !w.End.Equal(r.Window.End) {
		r.Window = renewalWindow{w.Start.UTC(), w.End.UTC(), info.SelectedTime}
	}
	if info.RetryAfter == nil {
		return sessionLife
	}
	return min(max(time.Until(*info.RetryAfter), time.Minute), day)
}
