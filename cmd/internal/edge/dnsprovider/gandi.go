package dnsprovider

import (
	"context"
	"net/url"
	"time"

	"github.com/libdns/gandi"
	"github.com/libdns/libdns"
)

const gandiAPI = "https://api.gandi.net/v5/livedns"

type gandiProvider struct{ *gandi.Provider }

// gandiSet is a record set in Gandi's API.
type gandiSet struct {
	Name   string   `json:"rrset_name"`
	Type   string   `json:"rrset_type"`
	TTL    int      `json:"rrset_ttl"`
	Values []string `json:"rrset_values"`
}

// GetRecords replaces that of the library, which reads only the first 500 record sets.
func (p gandiProvider) GetRecords(ctx context.Context, zone string) (records []libdns.Record, _ error) {
	sets, err := getPages[gandiSet](ctx, gandiAPI+"/domains/"+url.PathEscape(trimDot(zone))+"/records", "Bearer "+p.BearerToken)
	for _, set := range sets {
		for _, value := range set.Values {
			records = append(records, libdns.RR{Name: set.Name, Type: set.Type, Data: value, TTL: time.Duration(set.TTL) * time.Second})
		}
	}
	return records, err
}

// DeleteRecords makes up for two faults of the library. It fails for a record that does not exist, and it finds one of
// several values only with the quotes that Gandi has added.
func (p gandiProvider) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	var deleted []libdns.Record
	for _, record := range records {
		all, err := p.GetRecords(ctx, zone)
		if err != nil {
			return nil, err
		}
		listed, values := findValue(all, record.RR())
		if listed == nil {
			continue
		}
		if values > 1 {
			record = listed
		}
		if _, err := p.Provider.DeleteRecords(ctx, zone, []libdns.Record{record}); err != nil {
			return nil, err
		}
		deleted = append(deleted, record)
	}
	return deleted, nil
}

func (p gandiProvider) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	records, err := p.GetRecords(ctx, zone+".")
	if err != nil {
		return nil, err
	}

	all := listing{}
	for _, record := range records {
		all.addRelative(zone, record.RR())
	}
	return all.lookUp(zone, names), nil
}

// writeAddresses adds before it removes, so that the name always has an address.
func (p gandiProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	added := change.added()
	if change.Found.TTL != change.TTL {
		added = change.Wanted // adding a value again sets the TTL of its type
	}
	if _, err := p.AppendRecords(ctx, zone+".", change.toRecords(zone, added)); err != nil {
		return err
	}
	_, err := p.Provider.DeleteRecords(ctx, zone+".", change.toRecords(zone, change.removed()))
	return err
}
