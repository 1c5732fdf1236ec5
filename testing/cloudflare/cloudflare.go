// Package cloudflare imitates the part of Cloudflare's API that changes one zone's records, for the tests of its sibling directories.
package cloudflare

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
)

// Host is the name under which a lab must serve the API.
const Host = "api.cloudflare.com"

// Record is a DNS record.
type Record struct {
	ID      string `json:"id"`
	Name    string `json:"name"`
	Type    string `json:"type"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// API is an http.Handler. Its fields must be set before it serves.
type API struct {
	Zone, Token string
	// Changed is called after each change of a name's records. Optional.
	Changed func(name string)

	mu      sync.Mutex
	records []Record
	lastID  int
}

// Add creates a record, as a user does on the web site.
func (a *API) Add(record Record) { a.replace("", &record) }

// Records returns a name's records.
func (a *API) Records(name string) []Record {
	return slices.DeleteFunc(a.all(), func(r Record) bool { return r.Name != name })
}

// Addresses returns the addresses in a name's records, sorted.
func (a *API) Addresses(name string) (addrs []netip.Addr) {
	for _, record := range a.Records(name) {
		if addr, err := netip.ParseAddr(record.Content); err == nil {
			addrs = append(addrs, addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}

func (a *API) all() []Record {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.records)
}

// replace deletes the record with an ID, and adds another unless that is nil.
func (a *API) replace(id string, record *Record) {
	var name string
	a.mu.Lock()
	if i := slices.IndexFunc(a.records, func(r Record) bool { return r.ID == id }); i >= 0 {
		name = a.records[i].Name
		a.records = slices.Delete(a.records, i, i+1)
	}
	if record != nil {
		a.lastID++
		record.ID = cmp.Or(id, strconv.Itoa(a.lastID))
		name = record.Name
		a.records = append(a.records, *record)
	}
	a.mu.Unlock()

	if a.Changed != nil {
		a.Changed(name)
	}
}

// ServeHTTP implements http.Handler.
func (a *API) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const records = "/client/v4/zones/zone/dns_records"
	if r.Header.Get("Authorization") != "Bearer "+a.Token {
		http.Error(w, `{"success": false, "errors": [{"code": 9109, "message": "Invalid access token"}]}`, http.StatusForbidden)
		return
	}

	mux := http.NewServeMux()
	mux.HandleFunc("GET /client/v4/zones", func(w http.ResponseWriter, r *http.Request) {
		zones := []Record{{ID: "zone", Name: a.Zone}}
		respond(w, slices.DeleteFunc(zones, func(zone Record) bool { return zone.Name != r.FormValue("name") }))
	})
	mux.HandleFunc("GET "+records, func(w http.ResponseWriter, _ *http.Request) { respond(w, a.all()) })
	mux.HandleFunc("POST "+records, a.write)
	mux.HandleFunc("PATCH "+records+"/{id}", a.write)
	mux.HandleFunc("DELETE "+records+"/{id}", func(w http.ResponseWriter, r *http.Request) {
		a.replace(r.PathValue("id"), nil)
		respond(w, Record{ID: r.PathValue("id")})
	})
	mux.ServeHTTP(w, r)
}

func (a *API) write(w http.ResponseWriter, r *http.Request) {
	var record Record
	if err := json.NewDecoder(r.Body).Decode(&record); err != nil || (record.TTL != 1 && record.TTL < 60) {
		http.Error(w, `{"success": false, "errors": [{"code": 9021, "message": "Invalid record"}]}`, http.StatusBadRequest)
		return
	}
	a.replace(r.PathValue("id"), &record)
	respond(w, record)
}

func respond[T any](w http.ResponseWriter, result T) {
	text, _ := json.Marshal(result) // records always encode
	fmt.Fprintf(w, `{"success": true, "errors": [], "result": %s, "result_info": {"page": 1, "total_pages": 1}}`, text)
}
