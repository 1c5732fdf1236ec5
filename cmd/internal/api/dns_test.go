package api

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRecordTTL(t *testing.T) {
	for options, want := range map[string]time.Duration{
		"provider=cloudflare":                  time.Minute,
		"provider=gandi":                       5 * time.Minute,
		"provider=rfc2136,server=ns1,ttl=5s":   5 * time.Second,
		"provider=cloudflare,ttl=30s":          0,
		"provider=digitalocean,ttl=30s":        30 * time.Second,
		"provider=hetzner":                     time.Minute,
		"provider=ovh,ttl=30s":                 0,
		"provider=desec":                       time.Hour,
		"provider=desec,ttl=1m":                0,
		"provider=gandi,ttl=1m":                0,
		"provider=duckdns,ttl=2m":              0,
		"provider=rfc2136,server=ns1,ttl=1.5s": 0,
		"provider=rfc2136,server=ns1,ttl=2h":   0,
		"provider=rfc2136,server=ns1,ttl=60":   0,
	} {
		domain, err := ParseDNSDomain("example.com,secret=s," + options)
		if (err != nil) != (want == 0) || (err == nil && domain.RecordTTL() != want) {
			t.Errorf("%s: got %s, %v; want %s", options, domain.RecordTTL(), err, want)
		}
	}
}

func TestRecordAdviceNamesOnlyWhatNobodyElseRemoves(t *testing.T) {
	status := DNSStatus{
		Domains:   []DNSDomainStatus{{DNSDomain: DNSDomain{Name: "kept.test"}}},
		Names:     []string{"a.kept.test", "b.test"},
		Addresses: map[string][]netip.Addr{"n1": {netip.MustParseAddr("203.0.113.7"), netip.MustParseAddr("2001:db8::7")}, "n2": nil},
	}
	const records = " lead to it, remove A 203.0.113.7 and AAAA 2001:db8::7"
	if got := status.RecordAdvice("n1", true); got != "if the DNS records of b.test"+records {
		t.Errorf("with a leader: %q", got)
	}
	if got := status.RecordAdvice("n1", false); got != "if the DNS records of a.kept.test, b.test"+records {
		t.Errorf("without a leader: %q", got)
	}
	if got := status.RecordAdvice("witness", true); got != "" {
		t.Errorf("for a host without a proxy: %q", got)
	}
}

func FuzzParsePublicAddresses(f *testing.F) {
	for _, text := range []string{"none", "203.0.113.7, 2001:db8::7", "::ffff:1.2.3.4", "fe80::1%eth0", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		addrs, err := ParsePublicAddresses(text)
		if err != nil || len(addrs) == 0 {
			return
		}
		if again, err := ParsePublicAddresses(JoinAddresses(addrs)); err != nil || !slices.Equal(again, addrs) {
			t.Fatalf("%q gives %v, and that gives %v, %v", text, addrs, again, err)
		}
	})
}

func FuzzParseAssets(f *testing.F) {
	for _, text := range []string{"/a", " /b/../c/, /a", "/a/..", "a", ""} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		dirs, _ := ParseAssets(text)
		for _, dir := range dirs {
			if !strings.HasPrefix(dir, "/") || dir == "/" || strings.Contains(dir+"/", "/../") {
				t.Fatalf("%q gives %q", text, dirs)
			}
		}
	})
}
