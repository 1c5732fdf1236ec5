package dnsprovider

import (
	"context"
	"net/netip"

	"github.com/libdns/gandi"
	"github.com/libdns/libdns"
)

type gandiProvider struct{ *gandi.Provider }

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
		rr := record.RR()
		if rr.Type == "CNAME" || rr.Type == "ALIAS" {
			rr.Data = libdns.AbsoluteName(rr.Data, zone+".")
		}
		all.add(libdns.AbsoluteName(rr.Name, zone+"."), listedRecord{kind: rr.Type, value: rr.Data, ttl: rr.TTL})
	}
	return all.lookUp(zone, names), nil
}

// writeAddresses adds before it removes, so that the name always has an address.
func (p gandiProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	toRecords := func(addrs []netip.Addr) (records []libdns.Record) {
		for _, addr := range addrs {
			records = append(records, libdns.Address{Name: libdns.RelativeName(change.Name, zone), IP: addr, TTL: change.TTL})
		}
		return records
	}

	added := change.added()
	if change.Found.TTL != change.TTL {
		added = change.Wanted // adding a value again sets the TTL of its type
	}
	if _, err := p.AppendRecords(ctx, zone+".", toRecords(added)); err != nil {
		return err
	}
	_, err := p.Provider.DeleteRecords(ctx, zone+".", toRecords(change.removed()))
	return err
}
