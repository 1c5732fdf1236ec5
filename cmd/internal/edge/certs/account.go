package certs

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	requestTimeout = 30 * time.Second
	maxAnswer      = 1 << 20
	sessionLife    = 6 * time.Hour
)

// account is the cluster's ACME account. Its key is the same at every CA, so that a change of directory concerns no proxy. Its URL
// is not stored: a CA returns that for the key, and creates the account if it has forgotten it.
type account struct {
	Sealed []byte
	Known  string `json:",omitempty"` // the directory that has last accepted the key
}

// acmeCA is the ACME server of some settings. All names share its session, so a CA that is down is asked by one of them.
type acmeCA struct {
	*Issuer
	settings api.EdgeSettings
	http     *http.Client
	clock    clock // set by each answer

	current atomic.Pointer[session]

	mu      sync.Mutex // held while a session is opened
	last    *session
	err     error
	retry   time.Time
	backoff wait.Backoff
}

// session is a client with an account that the CA has confirmed.
type session struct {
	*acme.Client
	account    acme.Account
	thumbprint string
	opened     time.Time
	since      time.Time // when this leader first had that thumbprint
}

func (i *Issuer) newACMECA(s api.EdgeSettings) *acmeCA {
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	roots.AppendCertsFromPEM([]byte(s.ACMECA))

	way := i.Transport.Clone()
	way.TLSClientConfig, way.MaxIdleConnsPerHost = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}, maxJobs

	c := &acmeCA{Issuer: i, settings: s, backoff: wait.Backoff{Min: time.Second, Max: 2 * time.Minute}}
	c.http = &http.Client{Timeout: requestTimeout, Transport: &transport{clock: &c.clock, Transport: way}}
	return c
}

// session returns the session, or why there is none and how long that answer stands.
func (c *acmeCA) session(ctx context.Context) (*session, time.Duration, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if s := c.current.Load(); s != nil && time.Since(s.opened) < sessionLife {
		return s, 0, nil
	}
	if time.Now().Before(c.retry) {
		return nil, time.Until(c.retry), c.err
	}

	ctx, hold := withRetryAfter(ctx)
	s, err := c.openSession(ctx)
	if err != nil {
		wait := max(c.backoff.Next(), *hold)
		c.err, c.retry = errors.New(explain(Directory(c.settings), err)), time.Now().Add(wait)
		return nil, wait, c.err
	}

	if s.since = s.opened; c.last != nil && c.last.thumbprint == s.thumbprint {
		s.since = c.last.since
	}

	c.backoff.Reset()
	c.last = s
	c.current.Store(s)
	return s, 0, nil
}

// invalidateSession has the next job open a new session.
func (c *acmeCA) invalidateSession(s *session) { c.current.CompareAndSwap(s, nil) }

func (c *acmeCA) openSession(ctx context.Context) (*session, error) {
	directory := Directory(c.settings)
	client := &acme.Client{Directory: directory, HTTPClient: c.http, UserAgent: "minictl", PollTimeout: orderTimeout}
	s := &session{Client: client, opened: time.Now()}

	var stored account
	unchanged, err := store.GetJSON(ctx, c.Store, keyAccount, true, &stored)
	if err != nil {
		return nil, err
	}
	keep := func() error {
		txn, err := store.JSONTxn([]store.Cond{unchanged}, map[string]any{keyAccount: stored})
		if err == nil {
			unchanged.Rev, err = c.Store.Txn(ctx, txn)
		}
		return err
	}

	key, err := unsealKey(c.Sealer, stored.Sealed)
	if err != nil { // there is none, or its sealing key is lost. Certificates do not depend on their account
		if key, stored.Sealed, err = newKey(c.Sealer); err != nil {
			return nil, err
		}
		stored.Known = ""
		if err := keep(); err != nil {
			return nil, err
		}
	}

	s.account = acme.Account{PrivateKey: key, TermsOfServiceAgreed: true}
	if s.thumbprint, err = s.account.Thumbprint(); err != nil {
		return nil, err
	}

	err = s.register(ctx, c.settings.ACMEEmail)
	switch {
	case problemOf(err).Type == acme.ProblemTypeUnauthorized && stored.Known == directory: // it was deactivated
		stored = account{}
		if err := keep(); err != nil {
			return nil, err
		}
		return c.openSession(ctx)
	case err == nil && stored.Known != directory:
		stored.Known = directory
		err = keep()
	}
	return s, err
}

// register finds or creates the account, and corrects its address.
func (s *session) register(ctx context.Context, email string) error {
	var contact []string
	if email != "" {
		contact = []string{"mailto:" + email}
	}

	s.account.Contact = slices.Clone(contact)
	found, err := s.NewAccount(ctx, s.account)
	if err != nil {
		return err
	}
	if found.Status == acme.StatusDeactivated || found.Status == acme.StatusRevoked {
		return acme.Problem{Type: acme.ProblemTypeUnauthorized, Detail: "the account is " + found.Status}
	}

	if s.account.Location = found.Location; email != "" && !slices.Equal(found.Contact, contact) {
		_, err = s.UpdateAccount(ctx, acme.Account{PrivateKey: s.account.PrivateKey, Location: found.Location, Contact: contact})
	}
	return err
}

// publish tells the proxies the account's thumbprint.
func publish(ctx context.Context, s store.Store, thumbprint string) error {
	_, err := store.Update(ctx, s, func() (store.Txn, error) {
		e, err := object.ReadEdge(ctx, s, false)
		if err == nil && e.Thumbprint != thumbprint {
			e, err = object.ReadEdge(ctx, s, true)
		}
		if err != nil || e.Thumbprint == thumbprint {
			return store.Txn{}, err
		}

		e.Thumbprint, e.Version = thumbprint, 0
		return store.JSONTxn([]store.Cond{{Key: object.KeyEdge, Rev: e.Rev}}, map[string]any{object.KeyEdge: e})
	})
	if err != nil {
		return fmt.Errorf("store the account's thumbprint: %w", err)
	}
	return nil
}

// transport takes from the CA's answers what acmez does not pass on: its time, and how long it wants to be left alone.
type transport struct {
	*http.Transport
	clock *clock
}

type retryAfterKey struct{}

// withRetryAfter returns where the requests of ctx leave the Retry-After of a refusal.
func withRetryAfter(ctx context.Context) (context.Context, *time.Duration) {
	hold := new(time.Duration)
	return context.WithValue(ctx, retryAfterKey{}, hold), hold
}

func (t *transport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}

	resp.Body = http.MaxBytesReader(nil, resp.Body, maxAnswer)
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil && resp.Header.Get("Age") == "" {
		t.clock.set(date)
	}

	if hold, ok := req.Context().Value(retryAfterKey{}).(*time.Duration); ok {
		switch asked := parseRetryAfter(resp.Header.Get("Retry-After"), t.clock.now()); resp.StatusCode {
		case http.StatusTooManyRequests:
			*hold = cmp.Or(asked, time.Hour)
		case http.StatusServiceUnavailable:
			*hold = asked
		default:
			*hold = 0
		}
	}
	return resp, nil
}

// parseRetryAfter reads the header, which has seconds or a date.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, week)
	}
	if date, err := http.ParseTime(header); err == nil {
		return min(max(date.Sub(now), 0), week)
	}
	return 0
}
