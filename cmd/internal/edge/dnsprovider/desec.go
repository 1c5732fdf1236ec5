package dnsprovider

import (
	"cmp"
	"context"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/libdns/desec"
	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
)

const deSECAPI = "https://desec.io/api/v1"

// deSECProvider uses the library for changes. It lists a zone itself, because the library fails for more than 500 record sets.
type deSECProvider struct{ *desec.Provider }

// deSECSet is a record set in deSEC's API.
type deSECSet struct {
	Name   string   `json:"subname"`
	Type   string   `json:"type"`
	TTL    int      `json:"ttl"`
	Values []string `json:"records"`
}

func (p deSECProvider) listSets(ctx context.Context, zone string) ([]deSECSet, error) {
	// The empty cursor asks for the first page. Without it, a large zone is refused.
	return getPages[deSECSet](ctx, deSECAPI+"/domains/"+url.PathEscape(trimDot(zone))+"/rrsets/?cursor=", "Token "+p.Token)
}

// AppendRecords looks for the cause of a failure, because the library's errors do not tell a network error from a refusal.
func (p deSECProvider) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	added, err := p.Provider.AppendRecords(ctx, zone, records)
	if err != nil && ctx.Err() == nil {
		_, listErr := p.listSets(ctx, zone)
		return nil, cmp.Or(listErr, err)
	}
	return added, err
}

// DeleteRecords checks that the zone exists, because the library takes an unknown zone for a record that is already gone.
func (p deSECProvider) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	deleted, err := p.Provider.DeleteRecords(ctx, zone, records)
	if len(deleted) == 0 && ctx.Err() == nil {
		_, listErr := p.listSets(ctx, zone)
		return nil, cmp.Or(listErr, err)
	}
	return deleted, err
}

func (p deSECProvider) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	sets, err := p.listSets(ctx, zone)
	if err != nil {
		return nil, err
	}

	all := listing{}
	for _, set := range sets {
		for _, value := range set.Values {
			all.addRelative(zone, libdns.RR{Name: set.Name, Type: set.Type, Data: value, TTL: time.Duration(set.TTL) * time.Second})
		}
	}
	return all.lookUp(zone, names), nil
}

// writeAddresses replaces the name's sets in one request, because deSEC takes only 300 changes of a zone in a day. It takes a second
// request to delete a set.
func (p deSECProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	if _, err := p.SetRecords(ctx, zone+".", change.toRecords(zone, change.Wanted)); err != nil {
		return err
	}

	wanted := byType(change.Wanted)
	isReplaced := func(addr netip.Addr) bool { return len(wanted[api.RecordType(addr)]) > 0 }
	_, err := p.Provider.DeleteRecords(ctx, zone+".", change.toRecords(zone, slices.DeleteFunc(change.removed(), isReplaced)))
	return err
}
