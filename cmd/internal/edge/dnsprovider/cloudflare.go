package dnsprovider

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	cloudflareAPI      = "https://api.cloudflare.com/client/v4"
	cloudflarePageSize = 1000
	// A record with the TTL cloudflareAutoTTL gets cloudflareAutoTime. A proxied record can have no other.
	cloudflareAutoTTL  = 1
	cloudflareAutoTime = 5 * time.Minute
	maxResponseBytes   = 16 << 20
)

// cloudflareProvider uses the library for TXT records. It calls the API itself for addresses, because the library can neither read
// nor set "proxied", and would expose a proxied site's hosts.
type cloudflareProvider struct{ *cloudflare.Provider }

// DeleteRecords checks the outcome, because the library takes a failed search for a record that is already gone.
func (p cloudflareProvider) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	deleted, err := p.Provider.DeleteRecords(ctx, zone, records)
	if err != nil || len(deleted) == len(records) {
		return deleted, err
	}

	all, err := p.GetRecords(ctx, zone)
	if err != nil {
		return nil, err
	}
	for _, record := range records {
		if listed, _ := findValue(all, record.RR()); listed != nil {
			return nil, errors.New("the search for the record has failed")
		}
	}
	return deleted, nil
}

// cloudflareRecord is a record in Cloudflare's API.
type cloudflareRecord struct {
	ID      string `json:"id,omitempty"`
	Name    string `json:"name"`
	Type    string `json:"type"`
	Content string `json:"content"`
	TTL     int    `json:"ttl"`
	Proxied bool   `json:"proxied"`
}

// cloudflareResponse is the envelope of all responses.
type cloudflareResponse[T any] struct {
	Result T `json:"result"`
	Errors []struct {
		Message string `json:"message"`
	} `json:"errors"`
	Info struct {
		Pages int `json:"total_pages"`
	} `json:"result_info"`
}

func (p cloudflareProvider) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	zones, err := callCloudflare[[]cloudflareRecord](ctx, p, http.MethodGet, "/zones?name="+url.QueryEscape(zone), nil)
	if err != nil {
		return nil, err
	}
	if len(zones.Result) != 1 {
		return nil, fmt.Errorf("the token sees no zone %s", zone)
	}
	recordsPath := "/zones/" + url.PathEscape(zones.Result[0].ID) + "/dns_records"

	all := listing{}
	for page, pages := 1, 1; page <= pages; page++ {
		path := fmt.Sprintf("%s?page=%d&per_page=%d", recordsPath, page, cloudflarePageSize)
		response, err := callCloudflare[[]cloudflareRecord](ctx, p, http.MethodGet, path, nil)
		if err != nil {
			return nil, err
		}
		for _, record := range response.Result {
			all.add(record.Name, record.listed())
		}
		pages = response.Info.Pages
	}

	found := all.lookUp(zone, names)
	for name, addresses := range found {
		addresses.recordsPath = recordsPath
		found[name] = addresses
	}
	return found, nil
}

func (r cloudflareRecord) listed() listedRecord {
	listed := listedRecord{id: r.ID, kind: r.Type, value: r.Content, isProxied: r.Proxied, ttl: time.Duration(r.TTL) * time.Second}
	if r.TTL == cloudflareAutoTTL {
		listed.ttl = cloudflareAutoTime
	}
	return listed
}

// writeAddresses adds before it removes, so that the name always has an address, and a record that shows whether it is proxied.
func (p cloudflareProvider) writeAddresses(ctx context.Context, _ string, change Change) error {
	found := change.Found
	send := func(method, path string, body *cloudflareRecord) error {
		_, err := callCloudflare[cloudflareRecord](ctx, p, method, found.recordsPath+path, body)
		return err
	}
	isProxied := found.Proxied || change.Proxied
	recordOf := func(addr netip.Addr) *cloudflareRecord {
		record := &cloudflareRecord{Name: change.Name, Type: api.RecordType(addr), Content: addr.String(), TTL: int(change.TTL.Seconds())}
		if isProxied {
			record.Proxied = true
			record.TTL = cloudflareAutoTTL
		}
		return record
	}

	for _, addr := range change.added() {
		if err := send(http.MethodPost, "", recordOf(addr)); err != nil {
			return err
		}
	}
	if found.Inherited {
		return nil // the records are the wildcard's
	}

	for _, record := range found.records {
		var err error
		switch addr := record.addr(); {
		case !slices.Contains(change.Wanted, addr):
			err = send(http.MethodDelete, "/"+url.PathEscape(record.id), nil)
		case !isProxied && found.TTL != change.TTL:
			err = send(http.MethodPatch, "/"+url.PathEscape(record.id), recordOf(addr))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// callCloudflare sends one request. body may be nil.
func callCloudflare[T any](
	ctx context.Context, p cloudflareProvider, method, path string, body *cloudflareRecord,
) (response cloudflareResponse[T], err error) {
	var content []byte
	if body != nil {
		content, _ = json.Marshal(body) // strings and numbers always encode
	}
	request, err := http.NewRequestWithContext(ctx, method, cloudflareAPI+path, bytes.NewReader(content))
	if err != nil {
		return response, err
	}
	request.Header.Set("Authorization", "Bearer "+p.APIToken)
	request.Header.Set("Content-Type", "application/json")

	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return response, err
	}
	defer answer.Body.Close()

	err = json.NewDecoder(io.LimitReader(answer.Body, maxResponseBytes)).Decode(&response)
	switch {
	case len(response.Errors) > 0:
		return response, fmt.Errorf("HTTP %d: %s", answer.StatusCode, response.Errors[0].Message)
	case answer.StatusCode >= http.StatusMultipleChoices:
		return response, fmt.Errorf("HTTP %d", answer.StatusCode)
	}
	return response, err
}
