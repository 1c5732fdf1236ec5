package dnsprovider

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	goodToken  = "00000000-0000-0000-0000-00000000good"
	wrongToken = "00000000-0000-0000-0000-0000000wrong"
)

// TestMain keeps the providers' libraries, which have fixed URLs, off the network.
func TestMain(m *testing.M) {
	http.DefaultTransport = &mockAPI{}
	m.Run()
}

// mockAPI plays all providers in memory, for the TXT values of one name. The zero value cannot be reached.
type mockAPI struct {
	mux            *http.ServeMux
	values         []string
	isSearchBroken bool
}

func newMockAPI(t *testing.T) *mockAPI {
	m := &mockAPI{mux: http.NewServeMux()}
	m.handleCloudflare()
	m.handleGandi()
	m.mux.HandleFunc("GET www.duckdns.org/update", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("domains") != "me.duckdns.org" {
			return
		}
		m.values = []string{r.FormValue("txt")}
		if r.FormValue("clear") == "true" {
			m.values = nil
		}
		io.WriteString(w, "OK")
	})

	http.DefaultTransport = m
	t.Cleanup(func() { http.DefaultTransport = &mockAPI{} })
	return m
}

func (m *mockAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	if m.mux == nil {
		return nil, syscall.ENETUNREACH
	}
	w := httptest.NewRecorder()
	scheme := "Bearer "
	if r.URL.Host == "desec.io" {
		scheme = "Token "
	}
	token := strings.TrimPrefix(r.Header.Get("Authorization"), scheme) + r.URL.Query().Get("token") + r.Header.Get("X-Ovh-Consumer")
	if token == goodToken || r.URL.Path == "/1.0/auth/time" {
		m.mux.ServeHTTP(w, r)
	} else {
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, `{"code": 403, "message": %q, "errors": [{"message": %[1]q}]}`, "bad token "+token)
	}
	response := w.Result()
	response.Request = r
	return response, nil
}

// secretFor returns the content of a secret with a token.
func secretFor(provider api.DNSProvider, token string) []byte {
	if provider == api.DNSProviderOVH {
		return []byte("ovh-eu\napplication-key\napplication-secret\n" + token + "\n")
	}
	return []byte(token)
}

func (m *mockAPI) list(format func(value string) string) string {
	var items []string
	for _, value := range m.values {
		items = append(items, format(value))
	}
	return "[" + strings.Join(items, ",") + "]"
}

func (m *mockAPI) handleCloudflare() {
	const zones = "api.cloudflare.com/client/v4/zones"
	record := func(value string) string {
		return fmt.Sprintf(`{"id": %q, "type": "TXT", "name": "_acme-challenge.a.test", "content": "\"%[1]s\""}`, value)
	}
	handle := func(pattern string, result func(*http.Request) string) {
		m.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprintf(w, `{"result": %s, "result_info": {"per_page": 100}}`, result(r))
		})
	}

	handle("GET "+zones, func(*http.Request) string { return `[{"id": "z", "name": "a.test"}]` })
	handle("GET "+zones+"/z/dns_records", func(r *http.Request) string {
		if m.isSearchBroken && r.FormValue("name") != "" {
			return "broken"
		}
		return m.list(record)
	})
	handle("POST "+zones+"/z/dns_records", func(r *http.Request) string {
		var body struct{ Name, Content string }
		json.NewDecoder(r.Body).Decode(&body)
		value := strings.Trim(body.Content, `"`)
		if body.Name == "_acme-challenge" {
			m.values = append(m.values, value)
		}
		return record(value)
	})
	handle("DELETE "+zones+"/z/dns_records/{id}", func(r *http.Request) string {
		m.values = slices.DeleteFunc(m.values, func(value string) bool { return value == r.PathValue("id") })
		return fmt.Sprintf(`{"id": %q}`, r.PathValue("id"))
	})
}

func (m *mockAPI) handleGandi() {
	const domain = "api.gandi.net/v5/livedns/domains/a.test"
	rrset := func() string {
		quoted := m.list(func(value string) string { return `"\"` + value + `\""` })
		return `{"rrset_name": "_acme-challenge", "rrset_type": "TXT", "rrset_values": ` + quoted + `}`
	}

	m.mux.HandleFunc(domain, func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"domain_records_href": "https://`+domain+`/records"}`)
	})
	m.mux.HandleFunc(domain+"/records", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "["+rrset()+"]") })
	m.mux.HandleFunc(domain+"/records/_acme-challenge/TXT", func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			var body struct {
				Values []string `json:"rrset_values"`
			}
			json.NewDecoder(r.Body).Decode(&body)
			m.values = nil
			for _, value := range body.Values {
				m.values = append(m.values, strings.Trim(value, `"`))
			}
			w.WriteHeader(http.StatusCreated)
		case len(m.values) == 0:
			http.Error(w, `{"code": 404}`, http.StatusNotFound)
		case r.Method == http.MethodDelete:
			m.values = nil
			w.WriteHeader(http.StatusNoContent)
		default:
			io.WriteString(w, rrset())
		}
	})
}

func recordAt(provider api.DNSProvider) Record {
	domain := api.DNSDomain{Provider: provider, Secret: "dns-token"}
	if provider == api.DNSProviderDuckDNS {
		return Record{Name: "_acme-challenge.me.duckdns.org", Value: "ours", Zones: []string{"duckdns.org"}, Domain: domain}
	}
	return Record{Name: "_acme-challenge.a.test", Value: "ours", Zones: []string{"a.test"}, Domain: domain}
}

var httpProviders = []api.DNSProvider{api.DNSProviderCloudflare, api.DNSProviderDuckDNS, api.DNSProviderGandi}

func TestProvidersChangeOnlyTheirOwnValue(t *testing.T) {
	savedOnWindows := []byte("\ufeff" + goodToken + "\r\n")
	for _, provider := range httpProviders {
		for _, others := range [][]string{nil, {"theirs"}} {
			if others != nil && traitsOf(provider).holdsOneValue {
				continue
			}
			mock := newMockAPI(t)
			mock.values = slices.Clone(others)

			_, err := clientOn(nil).Add(t.Context(), recordAt(provider), savedOnWindows)
			if err != nil || !slices.Equal(mock.values, append(others, "ours")) {
				t.Errorf("%s has %q after the addition: %v", provider, mock.values, err)
			}
			for range 2 {
				err := clientOn(nil).Remove(t.Context(), recordAt(provider), savedOnWindows)
				if err != nil || !slices.Equal(mock.values, others) {
					t.Errorf("%s has %q after the removal: %v", provider, mock.values, err)
				}
			}
		}
	}
}

func TestFailedSearchIsNoRemoval(t *testing.T) {
	mock := newMockAPI(t)
	mock.values = []string{"ours"}
	mock.isSearchBroken = true
	wantError(t, clientOn(nil).Remove(t.Context(), recordAt(api.DNSProviderCloudflare), []byte(goodToken)), "cannot remove")
}

func TestUnreachableProviderIsNotBlamedOnTheSecret(t *testing.T) {
	for _, provider := range listingProviders {
		_, err := clientOn(nil).Add(t.Context(), recordAt(provider), secretFor(provider, goodToken))
		wantError(t, err, "check that the managers can reach it")
	}
}

func TestErrorsNameTheSecretButNotItsContent(t *testing.T) {
	check := func(secret, want string) {
		t.Helper()
		for _, provider := range httpProviders {
			err := clientOn(nil).Check(t.Context(), recordAt(provider), []byte(secret))
			wantError(t, err, want)
			if strings.Contains(err.Error(), "0000wrong") {
				t.Errorf("%s shows the token: %v", provider, err)
			}
		}
	}

	check(wrongToken, "check that the managers can reach it")
	newMockAPI(t)
	check(wrongToken, "check that secret dns-token holds")
	check("short+0000wrong", "check that secret dns-token holds")
	check("TOKEN="+wrongToken, "secret dns-token: it must hold only the token")
	check(strings.Repeat("a", maxTokenLength+1), "secret dns-token: it must hold only the token")
}
