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

// order makes one attempt to get a certificate, and leaves its outcome in r. It fails only if the attempt cannot be stored.
func (t *term) order(ctx context.Context, j job, s *session, r *record) error {
	reach := t.Prober.Probe(ctx, j.name, s.thumbprint)
	if r.putOff(reach, j.ca.clock.now()) {
		t.advise(ctx, r, reach)
		return nil
	}

	r.begin(j.ca.clock.now())
	if err := save(ctx, t.Store, r); err != nil {
		return err
	}

	attempt, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	requests, hold := withRetryAfter(attempt)
	chain, err := t.obtain(requests, s, r, j.want)

	now, problem := j.ca.clock.now(), problemOf(err)
	if err == nil {
		r.adopt(j.want, r.Ledger.Sealed, chain...)
		r.issued(now)
		return nil
	}

	r.Error, r.Streak.Last = explain(s.Directory, err), now
	switch _, invalid := problem.Resource.(acme.Authorization); {
	case invalid:
		r.refused(now, verdict{problem.Type, detail(problem)})
		t.advise(ctx, r, reach)
	case *hold > 0:
		r.Ledger.Hold = now.Add(*hold)
	case errors.Is(err, errGone):
		r.Ledger.Order, r.Ledger.Sealed = "", nil
	case problem.Status == http.StatusNotFound && r.Ledger.Order != "":
		// Let's Encrypt may not find what it has just made, even the certificate. The next attempt sees whether the order is gone.
	case isTransient(problem):
		j.ca.doubt(s)
	case problem.Type == acme.ProblemTypeUnauthorized && r.Streak.Failures == 1: // the account may be deactivated
		j.ca.doubt(s)
	default:
		r.refused(now, verdict{})
	}
	return nil
}

// isTransient reports whether the same request may succeed, at least in a new session.
func isTransient(p acme.Problem) bool {
	return p.Type == "" || p.Status >= http.StatusInternalServerError ||
		slices.Contains([]string{acme.ProblemTypeAccountDoesNotExist, acme.ProblemTypeBadNonce, acme.ProblemTypeOrderNotReady}, p.Type)
}

// advise notes a probe's result, and says why the last validation has failed, or why the first would.
func (t *term) advise(ctx context.Context, r *record, reach Reach) {
	hosts, _ := t.members(ctx)

	switch r.probed(reach.Passed()); {
	case r.Streak.Mended && r.Streak.isPutOff():
		r.Error = ""
	case r.Streak.Mended:
		r.Error = "the last validation has failed, and its cause seems to be gone"
	case r.Streak.isPutOff():
		r.Error = reach.Problem(hosts) + " (the leader sees it so; the CA, which may see it otherwise, is asked within a minute)"
	default:
		r.Error = r.Streak.Invalid.advice(reach, hosts)
	}
}

// obtain takes r's order, or a new one, from where it stands to its certificate.
func (t *term) obtain(ctx context.Context, s *session, r *record, w want) ([]*x509.Certificate, error) {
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
		if chain, _, err = b.pair(r.Name); err == nil {
			return chain, nil
		}
	}
	return nil, acme.Problem{Type: acme.ProblemTypeMalformed, Detail: "its answer is of no use: " + err.Error()}
}

// place returns r's order and its key. If there is none, it places one and stores it.
func (t *term) place(ctx context.Context, s *session, r *record, w want) (o acme.Order, key crypto.Signer, err error) {
	if r.Ledger.Order != "" {
		if key, err = openKey(t.Sealer, r.Ledger.Sealed); err != nil {
			return o, nil, errGone
		}

		o, err = s.GetOrder(ctx, s.account, acme.Order{Location: r.Ledger.Order})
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

	r.Ledger.Order, r.Ledger.Sealed = o.Location, sealed
	return o, key, save(ctx, t.Store, r)
}

// isFrom reports whether r has a certificate of the ACME server that w wants.
func (r record) isFrom(w want) bool {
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
		r.Window = window{w.Start.UTC(), w.End.UTC(), info.SelectedTime}
	}
	if info.RetryAfter == nil {
		return sessionLife
	}
	return min(max(time.Until(*info.RetryAfter), time.Minute), day)
}
