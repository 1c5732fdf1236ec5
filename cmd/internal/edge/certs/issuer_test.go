package certs

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const shop = "shop.example.test"

// stalling is the store of a leader that stands still between its first probe and the write that begins its attempt.
type stalling struct {
	store.Store
	w               *world
	once            atomic.Bool
	stalled, resume chan struct{}
	result          chan error // of that write
}

func (s *stalling) Txn(ctx context.Context, txn store.Txn) (store.Revision, error) {
	if s.w.lookups.Load() == 0 || s.once.Swap(true) {
		return s.Store.Txn(ctx, txn)
	}

	close(s.stalled)
	select {
	case <-s.resume:
	case <-ctx.Done():
	}
	rev, err := s.Store.Txn(ctx, txn)
	s.result <- err
	return rev, err
}

func TestOneOrder(t *testing.T) {
	w := newWorld(t)
	w.route(shop+":80", shop+"/api:81", "http://plain.example.test:80")
	deposed := &stalling{Store: w.store, w: w, stalled: make(chan struct{}), resume: make(chan struct{}), result: make(chan error, 1)}
	w.leadOn(deposed)

	w.await(shop, "a record", func(r record) bool { return r.Issuer == api.IssuerACME })
	if w.lookups.Load() != 0 {
		t.Error("a name was looked up before a CA was set")
	}

	p := w.newPebble()
	<-deposed.stalled
	w.lead()
	first := w.certified(shop, record{})

	close(deposed.resume) // it has not heard that it was deposed
	if err := <-deposed.result; err == nil {
		t.Error("the deposed leader has begun an attempt of its own")
	}

	w.route()
	w.await(shop, "the route to go", func(r record) bool { return r.Attempts.SpecID == "" })
	w.route(shop + ":80")
	if r := w.await(shop, "the route", func(r record) bool { return r.Attempts.SpecID != "" }); !r.leaf.Equal(first.leaf) || r.Error != "" {
		t.Errorf("after down and up: another certificate, or %q", r.Error)
	}
	p.ordered(1)

	all, _, _ := w.store.Range(t.Context(), "", false)
	for _, pair := range all {
		if strings.Contains(pair.Key, "plain") || bytes.Contains(pair.Value, []byte("PRIVATE")) {
			t.Errorf("%s is stored as %s", pair.Key, pair.Value)
		}
	}

	w.route()
	w.ahead.Store(int64(91 * day))
	w.lead()
	w.await(shop, "its end", func(r record) bool { return r.Rev == 0 })
}

func TestSuccessorFinishesTheOrder(t *testing.T) {
	for _, at := range []string{"/authZ/", "/chalZ/", "/finalize-order/", "/certZ/"} {
		t.Run(strings.Trim(at, "/"), func(t *testing.T) {
			w := newWorld(t)
			p := w.newPebble()
			w.route(shop + ":80")

			var r record
			for round := 1; round <= 2; round++ { // the second is a renewal
				reached, dead := make(chan struct{}), make(chan struct{})
				reach := sync.OnceFunc(func() { close(reached) })
				p.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
					if strings.HasPrefix(r.URL.Path, at) {
						reach()
						<-dead
					}
					return false
				})

				kill := w.lead()
				<-reached
				kill()
				close(dead)

				kill = w.lead()
				r = w.certified(shop, r)
				kill()

				if order := p.ordered(round); strings.Contains(order, "replaces") != (round == 2) {
					t.Errorf("order %d is %s", round, order)
				}
				p.advance(76 * day)
			}
		})
	}
}

// refuse answers as Let's Encrypt does.
func refuse(w http.ResponseWriter, status int, kind string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"type":%q,"status":%d}`, acme.ProblemTypeNamespace+kind, status)
}

// Let's Encrypt reads from copies of its database, which may be behind.
func TestWhatTheCAHasJustMadeIsNotFound(t *testing.T) {
	for _, at := range []string{"/authZ/", "/my-order/", "/certZ/"} {
		t.Run(strings.Trim(at, "/"), func(t *testing.T) {
			w := newWorld(t)
			p := w.newPebble()

			var asked atomic.Bool
			p.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
				first := strings.HasPrefix(r.URL.Path, at) && !asked.Swap(true)
				if first {
					refuse(rw, http.StatusNotFound, "malformed")
				}
				return first
			})
			w.route(shop + ":80")
			w.lead()

			if r := w.await(shop, "an outcome", func(r record) bool { return r.leaf != nil || r.Attempts.Refusals > 0 }); r.leaf == nil {
				t.Errorf("the order is given up: %s", r.Error)
			}
			p.ordered(1)
		})
	}
}

// Let's Encrypt shows a challenge as pending while it validates, and refuses to begin twice.
func TestValidationThatHasBegun(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	p.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/chalZ/") {
			return false
		}

		begun := httptest.NewRecorder()
		if p.handler.ServeHTTP(begun, r); begun.Code == http.StatusOK {
			refuse(rw, http.StatusConflict, "conflict")
		} else {
			refuse(rw, begun.Code, "badNonce")
		}
		return true
	})
	w.route(shop + ":80")
	w.lead()

	if r := w.await(shop, "an outcome", func(r record) bool { return r.leaf != nil || r.Attempts.Refusals > 0 }); r.leaf == nil {
		t.Errorf("the order is given up: %s", r.Error)
	}
	p.ordered(1)
}

func TestRevoked(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.route(shop + ":80")

	kill := w.lead()
	first := w.await(shop, "a window", func(r record) bool { return !r.Window.Chosen.IsZero() })
	kill()

	past := func(d time.Duration) string { return time.Now().Add(-d).Format(time.RFC3339) }
	if err := p.db.SetARIResponse(first.leaf.SerialNumber, fmt.Sprintf(`{"suggestedWindow":{"start":%q,"end":%q}}`, past(time.Hour), past(0))); err != nil {
		t.Fatal(err)
	}
	p.advance(time.Hour)
	w.lead()

	w.certified(shop, first)
	if order := p.ordered(2); !strings.Contains(order, must(acme.ARIUniqueIdentifier(first.leaf))) {
		t.Errorf("the order replaces nothing: %s", order)
	}
}

func TestCAForgetsEverything(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.route(shop + ":80")

	kill := w.lead()
	first := w.await(shop, "a window", func(r record) bool { return !r.Window.Chosen.IsZero() })
	p.reset()
	w.route(shop+":80", "new.example.test:80")
	w.certified("new.example.test", record{})
	kill()

	p.advance(76 * day)
	w.lead()
	w.certified(shop, first)
}

func TestDeactivatedAccount(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.route(shop + ":80")
	w.lead()
	w.certified(shop, record{})

	i := &Issuer{Store: w.store, Sealer: w.key, Transport: w.transport()}
	s := must(i.newACMECA(config{settings: p.settings()}).openSession(t.Context()))
	s.account.Status = acme.StatusDeactivated
	must(s.UpdateAccount(t.Context(), s.account))

	w.route("new.example.test:80")
	w.certified("new.example.test", record{})
}

// skipPostponement lets a leader postpone the first order for the given reason, and then ends the postponement.
func (w *world) skipPostponement(p *pebble, reason string) {
	w.t.Helper()
	kill := w.lead()
	r := w.fails(shop, reason)
	kill()

	if p.ordered(0); r.Next.Sub(r.Attempts.PostponedAt) != probePostponement {
		w.t.Errorf("it is postponed from %s until %s", r.Attempts.PostponedAt, r.Next)
	}
	r.Attempts.PostponedAt = r.Attempts.PostponedAt.Add(-probePostponement)
	w.put(object.KeyCertificate+shop, r)
}

func TestLateRecordCostsNoValidation(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.noRecord.Store(true)
	w.route(shop + ":80")
	w.lead()

	w.fails(shop, "no A or AAAA record")
	w.noRecord.Store(false)
	w.certified(shop, record{})
	p.ordered(1)
}

func TestProbeThatIsWrong(t *testing.T) {
	for _, address := range []string{silent, closed} {
		t.Run(address, func(t *testing.T) {
			w := newWorld(t)
			p := w.newPebble()
			w.answer.Store(&address)
			if w.route(shop + ":80"); address == closed {
				w.skipPostponement(p, "points to "+closed)
			}

			p.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
				stored, _, _ := store.Get(r.Context(), w.store, object.KeyCertificate+shop, false)
				if address == silent && !decodeRecord(shop, stored).Attempts.PostponedAt.IsZero() {
					t.Error("silence has postponed the order")
				}
				return false
			})
			w.lead()
			w.certified(shop, record{})
			p.ordered(1)
		})
	}
}

func TestNewAddressOrdersNothing(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.route(shop + ":80")
	w.lead()
	first := w.certified(shop, record{})

	settings := p.settings()
	settings.ACMEEmail = "new@example.test"
	w.put(object.KeyEdge, object.Edge{EdgeSettings: settings})
	w.route(shop+":80", "new.example.test:80")
	w.certified("new.example.test", record{})

	r := w.await(shop, "the settings", func(r record) bool { return r.Attempts.SpecID == config{settings: settings}.httpSpecID() })
	var stored account
	must(store.GetJSON(t.Context(), w.store, keyAccount, false, &stored))
	known := must(p.db.GetAccountByKey(must(unsealKey(w.key, stored.Sealed)).Public()))
	if p.ordered(2); !r.leaf.Equal(first.leaf) || !slices.Equal(known.Contact, []string{"mailto:new@example.test"}) {
		t.Errorf("another certificate, or the CA writes to %q", known.Contact)
	}
}

func TestSealingKeyIsLost(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.route(shop+":80", "wiki.internal:80")

	kill := w.lead()
	public, private := w.certified(shop, record{}), w.certified("wiki.internal", record{})
	root := must(Root(t.Context(), w.store, w.key))
	kill()

	w.key = keyring.NewKey()
	p.advance(time.Hour)
	w.down.Store(true)
	w.lead()
	w.certified(shop, public)
	if w.fails("wiki.internal", "start c"); !bytes.Equal(must(Root(t.Context(), w.store, w.key)), root) {
		t.Error("the root is replaced while a manager may have its key")
	}

	w.down.Store(false)
	leaf, roots := w.certified("wiki.internal", private).leaf, x509.NewCertPool()
	roots.AppendCertsFromPEM(must(Root(t.Context(), w.store, w.key)))
	must(leaf.Verify(x509.VerifyOptions{Roots: roots}))
}

func TestWrongRecordIsNamedAndFollowed(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.noRecord.Store(true)
	w.route(shop + ":80")

	w.skipPostponement(p, "no A or AAAA record")

	kill := w.lead()
	r := w.fails(shop, "the CA says")
	if kill(); r.Next.IsZero() || !strings.Contains(r.Error, "no A or AAAA record") {
		t.Errorf("the next attempt is at %s, after %q", r.Next, r.Error)
	}

	r.Attempts.Refusals = 5 // only the probe can bring an attempt within this test
	w.put(object.KeyCertificate+shop, r)
	w.noRecord.Store(false)
	w.lead()

	w.certified(shop, record{})
	p.ordered(2)
}

func TestNoOrderWhileNoHostAnswers(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()
	w.portTaken.Store(true)
	w.route(shop + ":80")
	w.lead()

	w.fails(shop, "nginx has port 80")
	p.ordered(0)

	w.portTaken.Store(false)
	w.certified(shop, record{})
}

func TestRateLimited(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()

	var refused atomic.Int32
	p.intercept(func(rw http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path != "/order-plz" {
			return false
		}
		refused.Add(1)
		rw.Header().Set("Retry-After", "86400")
		rw.Header().Set("Content-Type", "application/problem+json")
		rw.WriteHeader(http.StatusTooManyRequests)
		io.WriteString(rw, `{"type":"urn:ietf:params:acme:error:rateLimited","detail":"too many\u001b[2J"}`)
		return true
	})
	w.route(shop + ":80")

	kill := w.lead()
	r := w.fails(shop, "rate limit of the CA is reached, and it is asked again when that has passed; if previews")
	if kill(); r.Next.Sub(r.Attempts.Last) != day || refused.Load() != 1 || strings.Contains(r.Error, "\x1b") {
		t.Errorf("%d requests, the next after %s, and the error %q", refused.Load(), r.Next.Sub(r.Attempts.Last), r.Error)
	}

	p.intercept(nil)
	r.Usage.RetryAfter = r.Usage.RetryAfter.Add(-day)
	w.put(object.KeyCertificate+shop, r)
	w.lead()
	w.certified(shop, record{})
}

func TestOldCertificateServesUntilTheNew(t *testing.T) {
	w := newWorld(t)
	w.route(shop + ":80,issuer=cluster")
	w.lead()
	own := w.certified(shop, record{})

	p := w.newPebble()
	untrusted := p.settings()
	untrusted.ACMECA = ""
	w.put(object.KeyEdge, object.Edge{EdgeSettings: untrusted})

	w.route(shop + ":80")
	if r := w.fails(shop, "--acme-ca"); !r.leaf.Equal(own.leaf) {
		t.Error("the old certificate has gone")
	}

	w.put(object.KeyEdge, object.Edge{EdgeSettings: p.settings()})
	first := w.certified(shop, own)

	other := w.newPebble()
	if w.certified(shop, first); strings.Contains(other.ordered(1), "replaces") {
		t.Error("the order replaces another CA's certificate")
	}
}

func TestManyNames(t *testing.T) {
	w := newWorld(t)
	p := w.newPebble()

	var routes []string
	for i := range 1000 {
		routes = append(routes, fmt.Sprintf("n%d.internal:80", i))
	}
	for i := range 3 * maxJobs {
		routes = append(routes, fmt.Sprintf("n%d.example.test:80", i))
	}

	// The CA hangs until all private names are served.
	var waiting atomic.Int32
	served, noneGivenUp := make(chan struct{}), time.Now().Add(requestTimeout) // after that, others take their places
	p.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, "/authZ/") {
			if time.Now().Before(noneGivenUp) {
				waiting.Add(1)
			}
			<-served
		}
		return false
	})
	w.route(routes...)
	w.lead()

	for i, route := range routes {
		if i == 1000 {
			if n := waiting.Load(); n > maxJobs {
				t.Errorf("%d orders at once", n)
			}
			close(served)
		}
		w.certified(strings.TrimSuffix(route, ":80"), record{})
	}
	p.ordered(3 * maxJobs)
}

func TestClusterCA(t *testing.T) {
	w := newWorld(t)
	w.ahead.Store(int64(3 * leafLifetime)) // so the leader's clock is the wrong one
	w.route("wiki.internal:80", "*.apps.internal:80", "192.0.2.7:80", "[2001:db8::7]:80")
	w.lead()

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(Root(t.Context(), w.store, w.key)))

	for name, asked := range map[string]string{
		"wiki.internal": "wiki.internal", "*.apps.internal": "a.apps.internal", "192.0.2.7": "192.0.2.7", "2001:db8::7": "2001:db8::7",
	} {
		leaf := w.certified(name, record{}).leaf
		opts := x509.VerifyOptions{Roots: roots, DNSName: asked, CurrentTime: time.Now().Add(3 * leafLifetime)}
		if _, err := leaf.Verify(opts); err != nil {
			t.Error(err)
		}
		if life := leaf.NotAfter.Sub(leaf.NotBefore); life > 398*day {
			t.Errorf("%s lasts for %s", name, life)
		}
	}

	if _, stored, _ := store.Get(t.Context(), w.store, keyAccount, false); stored || w.lookups.Load() != 0 {
		t.Error("private names have led to an account or a look-up")
	}
}

func TestCertificateFromSecrets(t *testing.T) {
	w := newWorld(t)
	w.route(shop + ":80,cert=tls")
	w.lead()
	w.fails(shop, "secret tls does not exist")

	soon := time.Now().Add(30 * day)
	good := certify(nil, nil, soon, "*.example.test")
	w.secret("tls", good.keyPEM()+good.certPEM())
	first := w.certified(shop, record{})

	expired, early := certify(nil, nil, time.Now().Add(-day), shop), certify(nil, nil, soon.Add(90*day), shop)
	for text, content := range map[string]string{
		"has expired": expired.certPEM() + expired.keyPEM(), "valid only from": early.certPEM() + early.keyPEM(),
		"does not belong": good.certPEM() + early.keyPEM(),
	} {
		if w.secret("tls", content); !w.fails(shop, text).leaf.Equal(good.cert) {
			t.Errorf("one that %s has replaced the good one", text)
		}
	}

	next := certify(nil, nil, soon, shop)
	w.secret("tls", next.certPEM())
	w.secret("key", next.keyPEM())
	w.route(shop + ":80,cert=tls,key=key")
	if r := w.certified(shop, first); r.Error != "" || !r.leaf.Equal(next.cert) {
		t.Errorf("another certificate, or %q", r.Error)
	}
}
