package dnsprovider

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider/dnstest"
)

// clientOn returns a client that reaches only the servers, by address.
func clientOn(servers map[string]*dnstest.Server) *Client {
	return &Client{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if server := servers[address]; server != nil {
			return server.Dial(ctx, network, address)
		}
		return nil, syscall.ENETUNREACH
	}}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want an error with %q", err, text)
	}
}

func wantNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLocate(t *testing.T) {
	server := dnstest.Start(t, "a.test", "sub.a.test", "b.test", "c.test")
	server.Add(
		"_acme-challenge.one.a.test CNAME hop.a.test", "hop.a.test CNAME One.B.test",
		"_acme-challenge.two.a.test CNAME two.c.test",
		"*.apps.a.test CNAME balancer.c.test",
		"_acme-challenge.loop.a.test CNAME _acme-challenge.loop.a.test",
		"_acme-challenge.odd.a.test CNAME x/y.c.test",
		"_acme-challenge.lost.a.test CNAME x.nowhere.test",
		"_acme-challenge.duck.a.test CNAME me.duckdns.org",
	)
	duck := api.DNSDomain{Name: "me.duckdns.org", Provider: api.DNSProviderDuckDNS}
	options := api.ACMEOptions{DNS: []api.DNSDomain{server.Domain("a.test"), server.Domain("b.test"), server.Domain("hidden.test"), duck}}

	for name, want := range map[string]string{
		"*.a.test":      "_acme-challenge.a.test [a.test] by a.test",
		"x.y.a.test":    "_acme-challenge.x.y.a.test [a.test] by a.test",
		"x.sub.a.test":  "_acme-challenge.x.sub.a.test [sub.a.test a.test] by a.test",
		"x.hidden.test": "_acme-challenge.x.hidden.test [hidden.test] by hidden.test",
		"one.a.test":    "one.b.test [b.test] by b.test",
		"two.a.test":    "two.c.test [c.test] by a.test",
		"*.apps.a.test": "_acme-challenge.apps.a.test [a.test] by a.test",
		"duck.a.test":   "me.duckdns.org [duckdns.org] by me.duckdns.org",
		"loop.a.test":   "form a loop",
		"odd.a.test":    "invalid name",
		"lost.a.test":   "x.nowhere.test is in no DNS zone",
	} {
		record, err := (&Client{Dial: server.Dial}).Locate(t.Context(), name, options)
		if got := fmt.Sprintln(record.Name, record.Zones, "by", record.Domain.Name, err); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}

	_, err := clientOn(nil).Locate(t.Context(), "a.test", options)
	wantError(t, err, "resolver=ADDRESS")
}

func TestInternalZoneThatTheProviderLacks(t *testing.T) {
	public := dnstest.Start(t, "a.test")
	internal := dnstest.Start(t, "a.test", "home.a.test")
	client := clientOn(map[string]*dnstest.Server{public.Addr: public, internal.Addr: internal, "192.0.2.1:53": public})
	domain := public.Domain("a.test")
	domain.Resolver = internal.Addr

	record, err := client.Locate(t.Context(), "nas.home.a.test", api.ACMEOptions{DNS: []api.DNSDomain{domain}})
	wantNoError(t, err)
	record.Value = "proof"
	zone, err := client.Add(t.Context(), record, []byte(dnstest.Key))
	wantNoError(t, err)
	wantNoError(t, client.Await(t.Context(), record, zone))
	wantNoError(t, client.Remove(t.Context(), record, []byte(dnstest.Key)))
	if left := public.TXT(); len(left) > 0 {
		t.Errorf("%q is left", left)
	}
}

func TestAwaitAsksEveryNameServer(t *testing.T) {
	primary := dnstest.Start(t, "a.test")
	primary.Add("a.test NS ns2.test", "ns2.test A 192.0.2.2", "ns2.test AAAA 2001:db8::2", "x.a.test TXT new")
	servers := map[string]*dnstest.Server{primary.Addr: primary, "192.0.2.1:53": primary}
	client := clientOn(servers)

	record := Record{Name: "x.a.test", Value: "new", Domain: primary.Domain("a.test")}
	record.Domain.Wait = time.Nanosecond
	wantError(t, client.Await(t.Context(), record, "a.test"), "ns2.test does not answer")

	secondary := dnstest.Start(t, "a.test")
	secondary.Add("x.a.test TXT old")
	servers["192.0.2.2:53"] = secondary
	wantError(t, client.Await(t.Context(), record, "a.test"), "ns2.test (192.0.2.2) does not have the record")

	var queries atomic.Int32
	catchingUp := &Client{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == "192.0.2.2:53" && queries.Add(1) == 2 {
			secondary.Add("x.a.test TXT new")
		}
		return client.Dial(ctx, network, address)
	}}
	record.Domain.Wait = 0
	wantNoError(t, catchingUp.Await(t.Context(), record, "a.test"))
}

func TestChallengesTakeTurnsWhereANameHasOneValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var client Client
		for provider, mustWait := range map[api.DNSProvider]bool{api.DNSProviderDuckDNS: true, api.DNSProviderCloudflare: false} {
			record := Record{Domain: api.DNSDomain{Provider: provider}}
			release, err := client.Reserve(t.Context(), record)
			wantNoError(t, err)

			second := make(chan error, 1)
			go func() {
				_, err := client.Reserve(t.Context(), record)
				second <- err
			}()
			synctest.Wait()
			if waits := len(second) == 0; waits != mustWait {
				t.Errorf("%s: waits is %v", provider, waits)
			}
			release()
			wantNoError(t, <-second)
		}
	})
}

var tsigKeyErrors = map[string]string{
	"key \"Acme\" {\n\talgorithm hmac-sha256;\n\tsecret \"//8=\";\n};":    "",
	"# ours\nkey acme. { secret \"// 8=\"; algorithm \"HMAC-SHA256\"; };": "",
	"hmac-sha256:acme://8=": "",
	"acme://8=":             "",
	"dHVsaXA=":              "must hold one TSIG key",
	"key a {}; key b {};":   "must hold one TSIG key",
	"hmac-md5:acme://8=":    "algorithm must be",
	"acme:tulip!":           "not in base64",
	"key acme {};":          "is missing",
}

func TestParseTSIGKey(t *testing.T) {
	for text, want := range tsigKeyErrors {
		key, err := parseTSIGKey(text)
		if want != "" {
			wantError(t, err, want)
		} else if key != (tsigKey{name: "acme.", algorithm: dns.HmacSHA256, secret: "//8="}) {
			t.Errorf("%q: got %+v, %v", text, key, err)
		}
	}
}

func FuzzParseTSIGKey(f *testing.F) {
	for text := range tsigKeyErrors {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		key, err := parseTSIGKey(text)
		if err != nil {
			return
		}
		update := new(dns.Msg).SetUpdate("a.test.").SetTsig(key.name, key.algorithm, tsigFudge, 1)
		if _, _, err := dns.TsigGenerate(update, key.secret, "", false); err != nil {
			t.Errorf("%+v is accepted, but cannot sign: %v", key, err)
		}
	})
}
