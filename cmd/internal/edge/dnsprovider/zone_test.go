package dnsprovider

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider/dnstest"
)

// mockZone plays the providers for the zone a.test, as their documentation describes them. Its lists have one item on a page.
type mockZone struct {
	records []cloudflareRecord
	ids     int
	// wasEmpty is set if shop.a.test has had no record at some moment, after it had one.
	wasEmpty bool
	isFull   bool // Cloudflare, DigitalOcean, Hetzner and OVH take no further record

	needsRefresh    bool // OVH's name servers lack a change
	isRefreshBroken bool
}

// newMockZone takes records as "NAME TYPE VALUE TTL", where a TTL of 0 stands for a proxied record.
func newMockZone(t *testing.T, lines ...string) *mockZone {
	t.Helper()
	z := &mockZone{}
	for _, line := range lines {
		var r cloudflareRecord
		if _, err := fmt.Sscan(line, &r.Name, &r.Type, &r.Content, &r.TTL); err != nil {
			t.Fatal(err)
		}
		r.Proxied = r.TTL == 0
		z.add(r)
	}

	m := &mockAPI{mux: http.NewServeMux()}
	z.handleCloudflare(m.mux)
	z.handleGandi(m.mux)
	z.handleHetzner(m.mux)
	z.handleDeSEC(m.mux)
	z.handleOVH(m.mux)
	z.handleDigitalOcean(m.mux)
	http.DefaultTransport = m
	t.Cleanup(func() { http.DefaultTransport = &mockAPI{} })
	return z
}

func (z *mockZone) add(r cloudflareRecord) {
	z.ids++
	r.ID = strconv.Itoa(z.ids)
	if r.Proxied {
		r.TTL = cloudflareAutoTTL
	}
	z.records = append(z.records, r)
}

func (z *mockZone) remove(matches func(cloudflareRecord) bool) {
	z.records = slices.DeleteFunc(z.records, matches)
}

func (z *mockZone) noteIfEmpty() {
	z.wasEmpty = z.wasEmpty || !slices.ContainsFunc(z.records, func(r cloudflareRecord) bool { return r.Name == "shop.a.test" })
}

func (z *mockZone) lines() (lines []string) {
	for _, r := range z.records {
		if r.Proxied {
			r.TTL = 0
		}
		lines = append(lines, fmt.Sprint(r.Name, " ", r.Type, " ", r.Content, " ", r.TTL))
	}
	slices.Sort(lines)
	return lines
}

func (z *mockZone) handleCloudflare(mux *http.ServeMux) {
	const records = "api.cloudflare.com/client/v4/zones/z/dns_records"
	mux.HandleFunc("GET api.cloudflare.com/client/v4/zones", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("name") != "a.test" {
			io.WriteString(w, `{"result": []}`)
			return
		}
		io.WriteString(w, `{"result": [{"id": "z", "name": "a.test", "type": "full"}]}`)
	})
	mux.HandleFunc("GET "+records, func(w http.ResponseWriter, r *http.Request) {
		page, _ := strconv.Atoi(r.FormValue("page")) // with one record each
		response := cloudflareResponse[[]cloudflareRecord]{Result: z.records[page-1 : min(page, len(z.records))]}
		response.Info.Pages = len(z.records)
		json.NewEncoder(w).Encode(response)
	})

	change := func(w http.ResponseWriter, r *http.Request) {
		if z.isFull && r.Method == http.MethodPost {
			http.Error(w, `{"errors": [{"message": "Record quota exceeded."}]}`, http.StatusBadRequest)
			return
		}
		var record cloudflareRecord
		json.NewDecoder(r.Body).Decode(&record)
		z.remove(func(old cloudflareRecord) bool { return old.ID == r.PathValue("id") })
		if r.Method != http.MethodDelete {
			z.add(record)
		}
		z.noteIfEmpty()
		io.WriteString(w, `{"result": {"id": "1"}}`)
	}
	mux.HandleFunc("POST "+records, change)
	mux.HandleFunc("PATCH "+records+"/{id}", change)
	mux.HandleFunc("DELETE "+records+"/{id}", change)
}

func (z *mockZone) handleGandi(mux *http.ServeMux) {
	const domain = "api.gandi.net/v5/livedns/domains/a.test"
	mux.HandleFunc(domain, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"domain_records_href": "https://`+domain+`/records"}`)
	})
	mux.HandleFunc(domain+"/records", func(w http.ResponseWriter, r *http.Request) {
		page, next := z.page(r.FormValue("page"))
		var sets []gandiSet
		for _, set := range page {
			sets = append(sets, gandiSet{Name: set.name, Type: set.kind, TTL: set.ttl, Values: set.values})
		}
		linkPages(w, "https://"+domain+"/records?page=", next)
		json.NewEncoder(w).Encode(sets)
	})

	mux.HandleFunc(domain+"/records/{name}/{type}", func(w http.ResponseWriter, r *http.Request) {
		name := libdns.AbsoluteName(r.PathValue("name"), "a.test")
		isOfSet := func(record cloudflareRecord) bool { return record.Name == name && record.Type == r.PathValue("type") }
		var set gandiSet
		if r.Method == http.MethodPut {
			json.NewDecoder(r.Body).Decode(&set)
		}
		if r.Method != http.MethodGet {
			z.remove(isOfSet)
			for _, value := range set.Values {
				z.add(cloudflareRecord{Name: name, Type: r.PathValue("type"), Content: value, TTL: set.TTL})
			}
			z.noteIfEmpty()
			w.WriteHeader(http.StatusCreated)
			return
		}

		for _, record := range z.records {
			if isOfSet(record) {
				set.TTL = record.TTL
				set.Values = append(set.Values, record.Content)
			}
		}
		if len(set.Values) == 0 {
			http.Error(w, `{"code": 404}`, http.StatusNotFound)
			return
		}
		json.NewEncoder(w).Encode(set)
	})
}

func addrs(text string) []netip.Addr {
	parsed, _ := api.ParsePublicAddresses(text)
	return parsed
}

func openZone(t *testing.T, provider api.DNSProvider) Zone {
	t.Helper()
	domain := api.DNSDomain{Name: "a.test", Provider: provider, Secret: "dns-token"}
	zone, err := clientOn(nil).OpenZone(domain, "a.test", secretFor(provider, goodToken))
	wantNoError(t, err)
	return zone
}

// set reads a name, and gives it the addresses.
func set(t *testing.T, zone Zone, name, wanted string, ttl time.Duration) Addresses {
	t.Helper()
	found, err := zone.Read(t.Context(), []string{name})
	wantNoError(t, err)
	wantNoError(t, zone.Write(t.Context(), Change{Name: name, Found: found[name], Wanted: addrs(wanted), TTL: ttl}))
	return found[name]
}

func (z *mockZone) want(t *testing.T, lines ...string) {
	t.Helper()
	if got := z.lines(); !slices.Equal(got, lines) || z.wasEmpty {
		t.Errorf("the zone has %q, want %q; the name has been empty: %t", got, lines, z.wasEmpty)
	}
	if z.needsRefresh {
		t.Error("the name servers lack a change")
	}
}

var listingProviders = []api.DNSProvider{
	api.DNSProviderCloudflare, api.DNSProviderDeSEC, api.DNSProviderDigitalOcean,
	api.DNSProviderGandi, api.DNSProviderHetzner, api.DNSProviderOVH,
}

func TestAddressesAreReplacedWithoutAGap(t *testing.T) {
	for _, provider := range listingProviders {
		t.Run(string(provider), func(t *testing.T) {
			z := newMockZone(t, "mail.a.test A 192.0.2.1 7200", "shop.a.test A 192.0.2.1 7200", "shop.a.test A 192.0.2.2 7200")
			ttl := provider.LeastTTL()
			suffix := fmt.Sprint(" ", ttl.Seconds())
			set(t, openZone(t, provider), "shop.a.test", "192.0.2.2,192.0.2.3", ttl)
			z.want(t, "mail.a.test A 192.0.2.1 7200", "shop.a.test A 192.0.2.2"+suffix, "shop.a.test A 192.0.2.3"+suffix)

			set(t, openZone(t, provider), "shop.a.test", "2001:db8::1", ttl)
			set(t, openZone(t, provider), "a.test", "192.0.2.4", ttl)
			z.want(t, "a.test A 192.0.2.4"+suffix, "mail.a.test A 192.0.2.1 7200", "shop.a.test AAAA 2001:db8::1"+suffix)
		})
	}
}

func TestProxiedNameStaysProxied(t *testing.T) {
	z := newMockZone(t, "shop.a.test A 192.0.2.1 0", "shop.a.test AAAA 2001:db8::1 300", "*.apps.a.test A 192.0.2.1 0")
	zone := openZone(t, api.DNSProviderCloudflare)
	if found := set(t, zone, "shop.a.test", "192.0.2.2,2001:db8::2", time.Minute); found.TTL != 0 {
		t.Errorf("a proxied record has the TTL %s, which would be changed again and again", found.TTL)
	}
	set(t, zone, "blog.apps.a.test", "192.0.2.1", time.Minute)
	z.want(t, "*.apps.a.test A 192.0.2.1 0", "blog.apps.a.test A 192.0.2.1 0", "shop.a.test A 192.0.2.2 0", "shop.a.test AAAA 2001:db8::2 0")
}

var lookUpZone = []string{
	"*.a.test A 192.0.2.9 300", "own.a.test A 192.0.2.1 300", "own.a.test AAAA 2001:db8::1 300",
	"www.a.test CNAME elsewhere.test 300", "text.a.test TXT hello 300", "same.a.test A 192.0.2.9 300",
}

func wantLookUps(t *testing.T, zone Zone, want map[string]string) {
	t.Helper()
	found, err := zone.Read(t.Context(), slices.Collect(maps.Keys(want)))
	wantNoError(t, err)
	for name, text := range want {
		got := api.JoinAddresses(found[name].Addrs) + found[name].Alias
		if found[name].Inherited {
			got += " inherited"
		}
		if got != text {
			t.Errorf("%s: got %q, want %q", name, got, text)
		}
	}
}

var lookUps = map[string]string{
	"a.test": "", "text.a.test": "", "www.a.test": "elsewhere.test", "own.a.test": "192.0.2.1, 2001:db8::1",
	"*.a.test": "192.0.2.9", "new.a.test": "192.0.2.9 inherited", "same.a.test": "192.0.2.9",
}

func TestListingIsReadAsNameServersWould(t *testing.T) {
	for _, provider := range listingProviders {
		newMockZone(t, append([]string{"sub.a.test NS ns.other.test 300", "a.test NS ns.a.test 300"}, lookUpZone...)...)
		wantLookUps(t, openZone(t, provider), lookUps)
		wantLookUps(t, openZone(t, provider), map[string]string{
			"x.sub.a.test": "the name server ns.other.test", "x.y.a.test": "192.0.2.9 inherited", "x.own.a.test": "",
		})
	}
}

func TestAddressesByDynamicUpdate(t *testing.T) {
	server := dnstest.Start(t, "a.test")
	for _, line := range lookUpZone {
		server.Add(strings.TrimSuffix(line, " 300"))
	}
	client := &Client{Dial: server.Dial}

	_, err := client.FindZone(t.Context(), server.Domain("apps.a.test"), []byte(dnstest.WrongKey))
	wantError(t, err, "check that secret tsig holds")
	name, err := client.FindZone(t.Context(), server.Domain("apps.a.test"), []byte(dnstest.Key))
	if name != "a.test" {
		t.Fatalf("the zone is %q, %v", name, err)
	}

	zone, err := client.OpenZone(server.Domain("a.test"), name, []byte(dnstest.Key))
	wantNoError(t, err)
	wantLookUps(t, zone, lookUps)

	set(t, zone, "own.a.test", "192.0.2.2,2001:db8::1", time.Minute)
	set(t, zone, "new.a.test", "192.0.2.3", time.Minute)
	wantLookUps(t, zone, map[string]string{"own.a.test": "192.0.2.2, 2001:db8::1", "new.a.test": "192.0.2.3", "*.a.test": "192.0.2.9"})
}

func TestZoneThatTheServerLacksIsNotPutDownToTheKey(t *testing.T) {
	server := dnstest.Start(t, "test", "a.test")
	client := &Client{Dial: server.Dial}
	const advice = "it does not serve the zone misspelt.test): check the domain's spelling"

	_, err := client.FindZone(t.Context(), server.Domain("misspelt.test"), []byte(dnstest.Key))
	wantError(t, err, advice)

	zone, err := client.OpenZone(server.Domain("misspelt.test"), "misspelt.test", []byte(dnstest.Key))
	wantNoError(t, err)
	wantError(t, zone.Write(t.Context(), Change{Name: "www.misspelt.test", Wanted: []netip.Addr{netip.MustParseAddr("192.0.2.2")}}), advice)
}

func TestRefusalsBlameTheZoneOrTheKey(t *testing.T) {
	for name, c := range map[string]struct {
		opcode, rcode int
		signature     *dns.TSIG
		blamesZone    bool
	}{
		"a query in a missing zone":     {dns.OpcodeQuery, dns.RcodeRefused, &dns.TSIG{}, true},
		"an update of a missing zone":   {dns.OpcodeUpdate, dns.RcodeNotAuth, nil, true},
		"an update against the policy":  {dns.OpcodeUpdate, dns.RcodeRefused, &dns.TSIG{}, false},
		"a wrong secret":                {dns.OpcodeQuery, dns.RcodeNotAuth, &dns.TSIG{Error: dns.RcodeBadSig}, false},
		"a wrong secret, with no cause": {dns.OpcodeQuery, dns.RcodeNotAuth, nil, false},
	} {
		response := &dns.Msg{MsgHdr: dns.MsgHdr{Opcode: c.opcode, Rcode: c.rcode}}
		if c.signature != nil {
			c.signature.Hdr.Rrtype = dns.TypeTSIG
			response.Extra = []dns.RR{c.signature}
		}
		if err := refusalError("a.test", response); errors.Is(err, errZoneNotServed) != c.blamesZone {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDuckDNSNeverTakesTheCallersAddress(t *testing.T) {
	var requests []string
	m := newMockAPI(t)
	m.mux = http.NewServeMux()
	m.mux.HandleFunc("GET www.duckdns.org/update", func(w http.ResponseWriter, r *http.Request) {
		requests = append(requests, strings.Join([]string{r.FormValue("domains"), r.FormValue("ip"), r.FormValue("ipv6"), r.FormValue("clear")}, " "))
		io.WriteString(w, "OK")
	})

	name := RecordName(api.DNSProviderDuckDNS, "*.apps.me.duckdns.org")
	write := func(found, wanted string) error {
		change := Change{Name: name, Found: Addresses{Addrs: addrs(found)}, Wanted: addrs(wanted)}
		return openZone(t, api.DNSProviderDuckDNS).Write(t.Context(), change)
	}
	wantNoError(t, write("192.0.2.1", "192.0.2.2,2001:db8::2"))
	wantNoError(t, write("192.0.2.2,2001:db8::2", "192.0.2.1"))
	wantError(t, write("192.0.2.1", "2001:db8::3"), "needs a host with an IPv4 address")

	want := []string{"me.duckdns.org 192.0.2.2 2001:db8::2 ", "me.duckdns.org   true", "me.duckdns.org 192.0.2.1  "}
	if !slices.Equal(requests, want) {
		t.Errorf("the requests were %q, want %q", requests, want)
	}
}

func TestZoneErrorsHideTheToken(t *testing.T) {
	newMockZone(t)
	for _, provider := range listingProviders {
		domain := api.DNSDomain{Name: "a.test", Provider: provider, Secret: "dns-token", Resolver: "192.0.2.53:53"}
		_, err := clientOn(nil).FindZone(t.Context(), domain, secretFor(provider, wrongToken))
		wantError(t, err, "check that secret dns-token holds")
		if strings.Contains(err.Error(), wrongToken) {
			t.Errorf("%s shows the token: %v", provider, err)
		}
	}
}

func TestDeadHostLeavesAFullZone(t *testing.T) {
	providers := []api.DNSProvider{api.DNSProviderCloudflare, api.DNSProviderDigitalOcean, api.DNSProviderHetzner, api.DNSProviderOVH}
	for _, provider := range providers {
		z := newMockZone(t, "shop.a.test A 192.0.2.1 60", "shop.a.test A 192.0.2.2 60")
		z.isFull = true
		zone := openZone(t, provider)
		found, err := zone.Read(t.Context(), []string{"shop.a.test"})
		wantNoError(t, err)

		change := Change{Name: "shop.a.test", Found: found["shop.a.test"], Wanted: addrs("192.0.2.1,192.0.2.3"), TTL: time.Minute}
		wantError(t, zone.Write(t.Context(), change), "Record quota exceeded")
		z.want(t, "shop.a.test A 192.0.2.1 60")
	}
}
