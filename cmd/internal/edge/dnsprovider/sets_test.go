package dnsprovider

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/digitalocean/godo"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// mockDefaultTTL is that of a record that is created without one.
const mockDefaultTTL = 3600

// mockSet is a record set, with a name that is relative to the zone.
type mockSet struct {
	name, kind string
	ttl        int
	values     []string
}

func (z *mockZone) sets() (sets []mockSet) {
	for _, r := range z.records {
		if r.Type == "CNAME" || r.Type == "NS" {
			r.Content += "."
		}
		name := libdns.RelativeName(r.Name, "a.test")
		i := slices.IndexFunc(sets, func(s mockSet) bool { return s.name == name && s.kind == r.Type })
		if i < 0 {
			i = len(sets)
			sets = append(sets, mockSet{name: name, kind: r.Type, ttl: r.TTL})
		}
		sets[i].values = append(sets[i].values, r.Content)
	}
	return sets
}

// setAt returns the set in a request's path. It has no values if it does not exist.
func (z *mockZone) setAt(r *http.Request) mockSet {
	for _, set := range z.sets() {
		if set.name == r.PathValue("name") && set.kind == r.PathValue("type") {
			return set
		}
	}
	return mockSet{name: r.PathValue("name"), kind: r.PathValue("type"), ttl: mockDefaultTTL}
}

func (z *mockZone) replace(set mockSet) {
	name := libdns.AbsoluteName(set.name, "a.test")
	z.remove(func(r cloudflareRecord) bool { return r.Name == name && r.Type == set.kind })
	for _, value := range set.values {
		z.add(cloudflareRecord{Name: name, Type: set.kind, Content: value, TTL: set.ttl})
	}
	z.noteIfEmpty()
}

// page returns the one set of a page, and the number of the next page, or 0. A missing number means the first page.
func (z *mockZone) page(number string) (sets []mockSet, next int) {
	page, _ := strconv.Atoi(number)
	page = max(page, 1)
	all := z.sets()
	if page < len(all) {
		next = page + 1
	}
	return all[page-1 : min(page, len(all))], next
}

func linkPages(w http.ResponseWriter, prefix string, next int) {
	links := fmt.Sprintf(`<%s1>; rel="first"`, prefix)
	if next != 0 {
		links += fmt.Sprintf(`, <%s%d>; rel="next"`, prefix, next)
	}
	w.Header().Set("Link", links)
}

func (z *mockZone) handleHetzner(mux *http.ServeMux) {
	const zones = "api.hetzner.cloud/v1/zones/"
	reply := func(w http.ResponseWriter, status int, body any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		json.NewEncoder(w).Encode(body)
	}
	refuse := func(w http.ResponseWriter, status int, code string) {
		reply(w, status, schema.ErrorResponse{Error: schema.Error{Code: code, Message: code}})
	}
	encode := func(set mockSet) schema.ZoneRRSet {
		encoded := schema.ZoneRRSet{Name: set.name, Type: set.kind}
		if set.ttl != mockDefaultTTL {
			encoded.TTL = &set.ttl
		}
		for _, value := range set.values {
			encoded.Records = append(encoded.Records, schema.ZoneRRSetRecord{Value: value})
		}
		return encoded
	}
	handle := func(method, path string, handler http.HandlerFunc) {
		mux.HandleFunc(method+" "+zones+"{zone}"+path, func(w http.ResponseWriter, r *http.Request) {
			if zone := r.PathValue("zone"); zone != "a.test" && zone != "7" {
				refuse(w, http.StatusNotFound, "not_found")
				return
			}
			handler(w, r)
		})
	}

	handle("GET", "", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, schema.ZoneGetResponse{Zone: schema.Zone{ID: 7, Name: "a.test", TTL: mockDefaultTTL}})
	})
	handle("GET", "/rrsets", func(w http.ResponseWriter, r *http.Request) {
		sets, next := z.page(r.FormValue("page"))
		var encoded []schema.ZoneRRSet
		for _, set := range sets {
			encoded = append(encoded, encode(set))
		}
		reply(w, http.StatusOK, map[string]any{"rrsets": encoded, "meta": schema.Meta{Pagination: &schema.MetaPagination{NextPage: next}}})
	})
	handle("GET", "/rrsets/{name}/{type}", func(w http.ResponseWriter, r *http.Request) {
		if set := z.setAt(r); len(set.values) > 0 {
			reply(w, http.StatusOK, map[string]any{"rrset": encode(set)})
			return
		}
		refuse(w, http.StatusNotFound, "not_found")
	})
	handle("POST", "/rrsets/{name}/{type}/actions/{action}", func(w http.ResponseWriter, r *http.Request) {
		var body schema.ZoneRRSet
		json.NewDecoder(r.Body).Decode(&body)
		set, action := z.setAt(r), r.PathValue("action")
		exists := len(set.values) > 0
		switch {
		case !exists && action != "add_records":
			refuse(w, http.StatusNotFound, "not_found")
			return
		case exists && action == "add_records" && body.TTL != nil && *body.TTL != set.ttl:
			refuse(w, http.StatusUnprocessableEntity, "invalid_input")
			return
		case z.isFull && action == "add_records":
			failure := &schema.ActionError{Code: "action_failed", Message: "Record quota exceeded."}
			reply(w, http.StatusCreated, schema.ActionGetResponse{Action: schema.Action{ID: 1, Status: "error", Error: failure}})
			return
		}

		if body.TTL != nil {
			set.ttl = *body.TTL
		}
		for _, record := range body.Records {
			set.values = slices.DeleteFunc(set.values, func(value string) bool { return value == record.Value })
			if action == "add_records" {
				set.values = append(set.values, record.Value)
			}
		}
		z.replace(set)
		reply(w, http.StatusCreated, schema.ActionGetResponse{Action: schema.Action{ID: 1, Status: "success"}})
	})
}

func (z *mockZone) handleDeSEC(mux *http.ServeMux) {
	const sets = "desec.io/api/v1/domains/a.test/rrsets/"
	encode := func(set mockSet) deSECSet {
		return deSECSet{Name: strings.TrimPrefix(set.name, "@"), Type: set.kind, TTL: set.ttl, Values: set.values}
	}

	mux.HandleFunc("GET "+sets+"{$}", func(w http.ResponseWriter, r *http.Request) {
		page, next := z.page(r.FormValue("cursor"))
		if next != 0 && !r.URL.Query().Has("cursor") {
			http.Error(w, `{"detail": "Pagination required."}`, http.StatusBadRequest)
			return
		}
		var encoded []deSECSet
		for _, set := range page {
			encoded = append(encoded, encode(set))
		}
		linkPages(w, "https://"+sets+"?cursor=", next)
		json.NewEncoder(w).Encode(encoded)
	})
	mux.HandleFunc("GET "+sets+"{name}/{type}", func(w http.ResponseWriter, r *http.Request) {
		if set := z.setAt(r); len(set.values) > 0 {
			json.NewEncoder(w).Encode(encode(set))
			return
		}
		http.NotFound(w, r)
	})
	mux.HandleFunc("PUT "+sets+"{$}", func(w http.ResponseWriter, r *http.Request) {
		var body []deSECSet
		json.NewDecoder(r.Body).Decode(&body)
		if slices.ContainsFunc(body, func(set deSECSet) bool { return set.TTL < 3600 || set.Values == nil }) {
			http.Error(w, `[{"ttl": ["invalid"]}]`, http.StatusBadRequest)
			return
		}
		for _, set := range body {
			z.replace(mockSet{name: set.Name, kind: set.Type, ttl: set.TTL, values: set.Values})
		}
		io.WriteString(w, "[]")
	})
}

func (z *mockZone) handleOVH(mux *http.ServeMux) {
	const zone = "api.eu.ovhcloud.com/1.0/domain/zone/a.test"
	nameOf := func(r cloudflareRecord) string { return strings.TrimPrefix(libdns.RelativeName(r.Name, "a.test"), "@") }
	reply := func(w http.ResponseWriter, r cloudflareRecord) {
		fmt.Fprintf(w, `{"id": %s, "fieldType": %q, "subDomain": %q, "target": %q, "ttl": %d}`, r.ID, r.Type, nameOf(r), r.Content, r.TTL)
	}

	mux.HandleFunc("GET api.eu.ovhcloud.com/1.0/auth/time", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "1800000000") })
	mux.HandleFunc("GET "+zone+"/export", func(w http.ResponseWriter, _ *http.Request) {
		file := "$TTL 3600\n@\tIN SOA dns1.ovh.test. tech.ovh.test. (1 86400 3600 3600000 300)\n    IN TXT ( \"1|www.a.test\" )"
		for _, set := range z.sets() {
			for _, value := range set.values {
				file += fmt.Sprintf("\n%s %d IN %s %s", set.name, set.ttl, set.kind, value)
			}
		}
		json.NewEncoder(w).Encode(file)
	})
	mux.HandleFunc("POST "+zone+"/refresh", func(w http.ResponseWriter, _ *http.Request) {
		if z.isRefreshBroken {
			http.Error(w, `{"message": "Internal server error"}`, http.StatusInternalServerError)
			return
		}
		z.needsRefresh = false
	})
	mux.HandleFunc("GET "+zone+"/record", func(w http.ResponseWriter, r *http.Request) {
		var ids []string
		for _, record := range z.records {
			if record.Type == r.FormValue("fieldType") && strings.Contains(nameOf(record), r.FormValue("subDomain")) {
				ids = append(ids, record.ID)
			}
		}
		io.WriteString(w, "["+strings.Join(ids, ",")+"]")
	})
	mux.HandleFunc("POST "+zone+"/record", func(w http.ResponseWriter, r *http.Request) {
		if z.isFull {
			http.Error(w, `{"message": "Record quota exceeded."}`, http.StatusBadRequest)
			return
		}
		var body ovhRecord
		json.NewDecoder(r.Body).Decode(&body)
		z.add(cloudflareRecord{Name: libdns.AbsoluteName(body.Name, "a.test"), Type: body.Type, Content: body.Target, TTL: body.TTL})
		z.needsRefresh = true
		reply(w, z.records[len(z.records)-1])
	})
	mux.HandleFunc(zone+"/record/{id}", func(w http.ResponseWriter, r *http.Request) {
		i := slices.IndexFunc(z.records, func(record cloudflareRecord) bool { return record.ID == r.PathValue("id") })
		switch r.Method {
		case http.MethodGet:
			reply(w, z.records[i])
			return
		case http.MethodPut:
			var body ovhRecord
			json.NewDecoder(r.Body).Decode(&body)
			z.records[i].Name = libdns.AbsoluteName(body.Name, "a.test")
			z.records[i].Content = body.Target
			z.records[i].TTL = body.TTL
		case http.MethodDelete:
			z.records = slices.Delete(z.records, i, i+1)
			z.noteIfEmpty()
		}
		z.needsRefresh = true
	})
}

func (z *mockZone) handleDigitalOcean(mux *http.ServeMux) {
	const records = "api.digitalocean.com/v2/domains/a.test/records"
	mux.HandleFunc("GET "+records, func(w http.ResponseWriter, r *http.Request) {
		page, _ := strconv.Atoi(r.FormValue("page"))
		record := z.records[page-1]
		id, _ := strconv.Atoi(record.ID)
		name := libdns.RelativeName(record.Name, "a.test")
		listed := godo.DomainRecord{ID: id, Name: name, Type: record.Type, Data: strings.Trim(record.Content, `"`), TTL: record.TTL}

		links := godo.Links{Pages: &godo.Pages{}}
		if page < len(z.records) {
			links.Pages.Next = fmt.Sprintf("https://%s?page=%d", records, page+1)
		}
		json.NewEncoder(w).Encode(map[string]any{"domain_records": []godo.DomainRecord{listed}, "links": links})
	})

	change := func(w http.ResponseWriter, r *http.Request) {
		if z.isFull && r.Method == http.MethodPost {
			http.Error(w, `{"message": "Record quota exceeded."}`, http.StatusUnprocessableEntity)
			return
		}
		var body godo.DomainRecordEditRequest
		json.NewDecoder(r.Body).Decode(&body)
		if body.Type == "TXT" {
			body.Data = `"` + body.Data + `"`
		}
		z.remove(func(old cloudflareRecord) bool { return old.ID == r.PathValue("id") })
		if r.Method != http.MethodDelete {
			z.add(cloudflareRecord{Name: libdns.AbsoluteName(body.Name, "a.test"), Type: body.Type, Content: body.Data, TTL: body.TTL})
		}
		z.noteIfEmpty()
		io.WriteString(w, `{"domain_record": {"id": 1}}`)
	}
	mux.HandleFunc("POST "+records, change)
	mux.HandleFunc("PUT "+records+"/{id}", change)
	mux.HandleFunc("DELETE "+records+"/{id}", change)
}

func TestOneAddressLeavesAndReturns(t *testing.T) {
	for _, provider := range listingProviders {
		t.Run(string(provider), func(t *testing.T) {
			lines := []string{
				"a.test A 192.0.2.1 3600", "a.test A 192.0.2.2 3600", "a.test AAAA 2001:db8::1 3600", "a.test AAAA 2001:db8::2 3600",
				"shop.a.test A 192.0.2.1 3600",
			}
			z := newMockZone(t, lines...)
			set(t, openZone(t, provider), "a.test", "192.0.2.2,2001:db8::2", time.Hour)
			z.want(t, lines[1], lines[3], lines[4])
			set(t, openZone(t, provider), "a.test", "192.0.2.1,192.0.2.2,2001:db8::1,2001:db8::2", time.Hour)
			z.want(t, lines...)

			zone := openZone(t, provider)
			found, err := zone.Read(t.Context(), []string{"a.test"})
			wantNoError(t, err)
			wantNoError(t, zone.Write(t.Context(), Change{Name: "a.test", Found: found["a.test"], TTL: time.Hour}))
			z.want(t, lines[4])
		})
	}
}

func TestAddressLeavesHoweverItIsSpelled(t *testing.T) {
	for _, provider := range listingProviders {
		t.Run(string(provider), func(t *testing.T) {
			z := newMockZone(t, "shop.a.test AAAA 2001:0DB8:0::1 3600", "shop.a.test AAAA 2001:db8::2 3600")
			set(t, openZone(t, provider), "shop.a.test", "2001:db8::2", time.Hour)
			z.want(t, "shop.a.test AAAA 2001:db8::2 3600")
		})
	}
}

// The keeper would try for ever to make the name's addresses equal to the hosts'.
func TestDoubledRecordCountsOnce(t *testing.T) {
	for _, provider := range []api.DNSProvider{api.DNSProviderDigitalOcean, api.DNSProviderOVH} {
		t.Run(string(provider), func(t *testing.T) {
			z := newMockZone(t, "shop.a.test A 192.0.2.1 60", "shop.a.test A 192.0.2.1 60", "shop.a.test A 192.0.2.2 60")
			wantLookUps(t, openZone(t, provider), map[string]string{"shop.a.test": "192.0.2.1, 192.0.2.2"})
			set(t, openZone(t, provider), "shop.a.test", "192.0.2.2", time.Minute)
			z.want(t, "shop.a.test A 192.0.2.2 60")
		})
	}
}

func TestRateLimitIsNotPutDownToTheSecret(t *testing.T) {
	for _, provider := range listingProviders {
		t.Run(string(provider), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // some libraries wait, and try again
				m := newMockAPI(t)
				m.mux = http.NewServeMux()
				m.mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Content-Type", "application/json")
					w.Header().Set("Retry-After", "3600")
					w.WriteHeader(http.StatusTooManyRequests)
					io.WriteString(w, `{"code": 429, "message": "slow down", "error": {"code": "rate_limit_exceeded", "message": "slow down"}}`)
				})

				zone := openZone(t, provider)
				_, err := zone.Read(t.Context(), []string{"a.test"})
				wantError(t, err, "limit on requests")
				_, err = clientOn(nil).Add(t.Context(), recordAt(provider), secretFor(provider, goodToken))
				wantError(t, err, "limit on requests")
			})
		})
	}
}

func TestNameUnderAWildcardGetsItsOwnRecords(t *testing.T) {
	for _, provider := range listingProviders {
		t.Run(string(provider), func(t *testing.T) {
			z := newMockZone(t, "*.a.test A 192.0.2.1 7200", "*.a.test A 192.0.2.2 7200")
			if found := set(t, openZone(t, provider), "shop.a.test", "192.0.2.1", time.Hour); found.Wildcard != "*.a.test" {
				t.Errorf("the wildcard is %q", found.Wildcard)
			}
			set(t, openZone(t, provider), "*.a.test", "192.0.2.2", time.Hour)
			z.want(t, "*.a.test A 192.0.2.2 3600", "shop.a.test A 192.0.2.1 3600")
		})
	}
}

func TestChallengeLeavesTheOtherValuesOfItsSet(t *testing.T) {
	providers := []api.DNSProvider{api.DNSProviderDeSEC, api.DNSProviderDigitalOcean, api.DNSProviderHetzner, api.DNSProviderOVH}
	for _, provider := range providers {
		for _, others := range [][]string{nil, {`_acme-challenge.a.test TXT "theirs" 7200`}} {
			t.Run(string(provider), func(t *testing.T) {
				lines := append(slices.Clone(others), "shop.a.test A 192.0.2.1 3600")
				z := newMockZone(t, lines...)
				record := recordAt(provider)
				record.Zones = []string{"unknown.a.test", "a.test"}

				zone, err := clientOn(nil).Add(t.Context(), record, secretFor(provider, goodToken))
				wantNoError(t, err)
				isOurs := func(line string) bool { return strings.HasPrefix(line, `_acme-challenge.a.test TXT "ours" `) }
				if got := z.lines(); zone != "a.test" || len(got) != len(lines)+1 || !slices.ContainsFunc(got, isOurs) || z.needsRefresh {
					t.Errorf("the zone %s has %q after the addition; it needs a refresh: %t", zone, got, z.needsRefresh)
				}
				for range 2 {
					wantNoError(t, clientOn(nil).Remove(t.Context(), record, secretFor(provider, goodToken)))
					z.want(t, lines...)
				}
			})
		}
	}
}

func TestOVHPublishesAfterAFailedRefresh(t *testing.T) {
	z := newMockZone(t, "shop.a.test A 192.0.2.1 60", "shop.a.test A 192.0.2.2 60")
	zone := openZone(t, api.DNSProviderOVH)
	found, err := zone.Read(t.Context(), []string{"shop.a.test"})
	wantNoError(t, err)

	z.isRefreshBroken = true
	change := Change{Name: "shop.a.test", Found: found["shop.a.test"], Wanted: addrs("192.0.2.1"), TTL: time.Minute}
	wantError(t, zone.Write(t.Context(), change), "Internal server error")

	wantError(t, zone.Publish(t.Context()), "cannot publish the records of a.test")

	z.isRefreshBroken = false
	wantNoError(t, openZone(t, api.DNSProviderOVH).Publish(t.Context())) // as another host would
	z.want(t, "shop.a.test A 192.0.2.1 60")
}

func TestOVHSecretNamesARegion(t *testing.T) {
	for _, secret := range []string{goodToken, "https://api.a.test application-key application-secret " + goodToken} {
		_, err := clientOn(nil).OpenZone(api.DNSDomain{Provider: api.DNSProviderOVH, Secret: "dns-token"}, "a.test", []byte(secret))
		wantError(t, err, "it must hold four words")
	}
}

func TestNextPageStaysAtTheAPI(t *testing.T) {
	m := newMockAPI(t)
	m.mux.HandleFunc("api.a.test/", func(w http.ResponseWriter, _ *http.Request) {
		linkPages(w, "https://other.test/?page=", 2)
		io.WriteString(w, "[]")
	})
	_, err := getPages[gandiSet](t.Context(), "https://api.a.test/", "Bearer "+goodToken)
	wantError(t, err, "leaves the API")
}
