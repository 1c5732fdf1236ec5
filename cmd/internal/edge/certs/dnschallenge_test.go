package certs

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider/dnstest"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// newDNSWorld returns a world in which the names of a.test get DNS challenges, and have no address.
func newDNSWorld(t *testing.T) (*world, *pebble) {
	w := newWorld(t)
	w.zone = dnstest.Start(t, "a.test")
	w.dns = w.zone.Addr
	w.secret("tsig", dnstest.Key)
	w.useDNS(w.zone.Domain("a.test"))
	return w, w.newPebble()
}

func (w *world) useDNS(domains ...api.DNSDomain) {
	w.put(object.KeyACME, api.ACMEOptions{DNS: domains})
}

// cleanedUp waits until the names' records list no TXT record, and checks that the zone has none.
func (w *world) cleanedUp(names ...string) {
	w.t.Helper()
	for _, name := range names {
		w.await(name, "the clean-up", func(r record) bool { return len(r.TXT) == 0 })
	}
	if left := w.zone.TXT(); len(left) > 0 {
		w.t.Fatalf("the TXT records %q are left", left)
	}
}

// killDuringChallenge runs a leader until it has published n TXT records and asks the CA to validate them.
func (w *world) killDuringChallenge(ca *pebble, n int) {
	w.t.Helper()
	asked := make(chan struct{}, n)
	ca.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/chalZ/") {
			return false
		}
		io.Copy(io.Discard, r.Body)
		asked <- struct{}{}
		<-r.Context().Done()
		return true
	})

	kill := w.lead()
	for range n {
		<-asked
	}
	kill()
	ca.intercept(nil)
	if published := w.zone.TXT(); len(published) != n {
		w.t.Fatalf("the zone has %q, want %d values", published, n)
	}
}

func TestNameAndWildcardAcrossAChangeOfLeader(t *testing.T) {
	w, ca := newDNSWorld(t)
	w.portTaken.Store(true)
	w.route("a.test:80", "*.a.test:80")
	w.killDuringChallenge(ca, 2)

	w.lead()
	w.certified("a.test", record{})
	w.certified("*.a.test", record{})
	w.cleanedUp("a.test", "*.a.test")
	ca.ordered(2)
}

func TestNamesOutsideTheDomain(t *testing.T) {
	w, ca := newDNSWorld(t)
	w.zone.Add("ba.test A 127.0.0.1")
	w.route("ba.test:80", "*.ba.test:80")
	w.lead()
	w.certified("ba.test", record{})
	w.await("*.ba.test", "a record without a certificate", func(r record) bool { return r.Issuer == api.IssuerACME && r.leaf == nil })
	ca.ordered(1)
}

func TestCleanupOutlastsTheRouteAndTheProvider(t *testing.T) {
	w, ca := newDNSWorld(t)
	w.route("a.test:80")
	w.killDuringChallenge(ca, 1)

	w.route()
	w.useDNS()
	w.secret("tsig", dnstest.WrongKey)
	w.lead()
	w.await("a.test", "a failed removal", func(r record) bool { return len(r.TXT) == 1 && r.TXT[0].CleanupFailures > 0 })
	w.secret("tsig", dnstest.Key)
	w.cleanedUp("a.test")
}

func TestWrongKeyCostsNoValidation(t *testing.T) {
	w, ca := newDNSWorld(t)
	w.secret("tsig", dnstest.WrongKey)
	w.route("a.test:80")
	w.lead()
	w.fails("a.test", "check that secret tsig holds")

	w.secret("tsig", dnstest.Key)
	w.certified("a.test", record{})
	w.cleanedUp("a.test")
	ca.ordered(1)
}

func TestNameServerThatTheLeaderCannotSee(t *testing.T) {
	w, ca := newDNSWorld(t)
	w.zone.Add("a.test NS ns2.test")
	domain := w.zone.Domain("a.test")
	domain.Wait = time.Nanosecond
	w.useDNS(domain)
	w.route("a.test:80")
	w.lead()
	w.certified("a.test", record{})

	// Now the CA does not find the record either.
	w.dns = dnstest.Start(t, "a.test").Addr
	ca.reset()
	w.route("www.a.test:80")
	w.fails("www.a.test", "was added, but the name server ns2.test does not answer")
	w.cleanedUp("a.test", "www.a.test")
}
