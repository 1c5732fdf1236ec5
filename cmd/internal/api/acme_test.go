package api

import (
	"fmt"
	"strings"
	"testing"
)

var dnsDomainTexts = map[string]string{
	"*.Bücher.example., provider=Cloudflare, secret=s":                     "{xn--bcher-kva.example cloudflare s   0s 0s}",
	"a.test,provider=rfc2136,secret=s,server=NS.test,resolver=::1,wait=5m": "{a.test rfc2136 s ns.test:53 [::1]:53 5m0s 0s}",
	"a.test,provider=rfc2136,secret=s,server=[::1]:5353":                   "[::1]:5353",

	"cloudflare":                                       "needs provider=",
	"provider=gandi,secret=tulip":                      "begin with a domain",
	"192.0.2.1,provider=gandi,secret=s":                "begin with a domain",
	"a.test,provider=gandi":                            "needs secret=",
	"a.test,provider=gandi,tulip":                      "option 2 is unknown",
	"a.test,provider=gandi,secret=s,secret=tulip":      "secret= is given twice",
	"a.test,provider=gandi,secret=s,server=ns.test":    "only for provider=rfc2136",
	"a.test,provider=gandi,secret=s,wait=1h":           "at most 30m",
	"a.test,provider=rfc2136,secret=s":                 "needs server=",
	"a.test,provider=rfc2136,secret=s,server=ns:tulip": "server= takes",
}

func TestParseDNSDomain(t *testing.T) {
	for text, want := range dnsDomainTexts {
		if got := fmt.Sprint(ParseDNSDomain(text)); !strings.Contains(got, want) || strings.Contains(got, "tulip") {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzParseDNSDomain(f *testing.F) {
	for text := range dnsDomainTexts {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		domain, err := ParseDNSDomain(text)
		if err != nil {
			return
		}
		if again, err := domain.Normalize(); again != domain {
			t.Errorf("the daemon turns %+v into %+v: %v", domain, again, err)
		}
	})
}

func TestLongestDNSDomainWins(t *testing.T) {
	options := ACMEOptions{DNS: []DNSDomain{{Name: "b.a.test"}, {Name: "a.test"}}}
	for name, want := range map[string]string{"a.test": "a.test", "*.a.test": "a.test", "c.b.a.test": "b.a.test", "ba.test": ""} {
		if got, _ := options.DNSDomainOf(name); got.Name != want {
			t.Errorf("%s is in %q, want %q", name, got.Name, want)
		}
	}
}
