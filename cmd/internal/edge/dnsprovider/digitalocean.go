package dnsprovider

import (
	"context"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/digitalocean/godo"
	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// digitalOceanPageSize is the most that the API allows.
const digitalOceanPageSize = 200

// digitalOceanProvider uses DigitalOcean's own client. The libdns library around it has a fixed transport, so no test could run it.
type digitalOceanProvider struct{ domains godo.DomainsService }

func newDigitalOceanProvider(token string) (digitalOceanProvider, error) {
	client, err := godo.New(http.DefaultClient, godo.SetRequestHeaders(map[string]string{"Authorization": "Bearer " + token}))
	if err != nil {
		return digitalOceanProvider{}, err
	}
	return digitalOceanProvider{client.Domains}, nil
}

func (p digitalOceanProvider) list(ctx context.Context, zone string) (all []godo.DomainRecord, _ error) {
	for page := 1; ; page++ {
		records, response, err := p.domains.Records(ctx, zone, &godo.ListOptions{Page: page, PerPage: digitalOceanPageSize})
		if err != nil {
			return nil, err
		}
		all = append(all, records...)
		if response.Links == nil || response.Links.IsLastPage() {
			return all, nil
		}
	}
}

// AppendRecords implements libdns.RecordAppender.
func (p digitalOceanProvider) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	for _, record := range records {
		rr := record.RR()
		request := &godo.DomainRecordEditRequest{Name: rr.Name, Type: rr.Type, Data: rr.Data, TTL: int(rr.TTL.Seconds())}
		if _, _, err := p.domains.CreateRecord(ctx, trimDot(zone), request); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// DeleteRecords implements libdns.RecordDeleter.
func (p digitalOceanProvider) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	all, err := p.list(ctx, trimDot(zone))
	if err != nil {
		return nil, err
	}

	var deleted []libdns.Record
	for _, listed := range all {
		isListed := func(record libdns.Record) bool {
			rr := record.RR()
			return rr.Name == listed.Name && rr.Type == listed.Type && rr.Data == listed.Data
		}
		i := slices.IndexFunc(records, isListed)
		if i < 0 {
			continue
		}
		if _, err := p.domains.DeleteRecord(ctx, trimDot(zone), listed.ID); err != nil {
			return nil, err
		}
		deleted = append(deleted, records[i])
	}
	return deleted, nil
}

func (p digitalOceanProvider) readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error) {
	records, err := p.list(ctx, zone)
	if err != nil {
		return nil, err
	}

	all := listing{}
	for _, r := range records {
		listed := listedRecord{id: strconv.Itoa(r.ID), kind: r.Type, value: r.Data, ttl: time.Duration(r.TTL) * time.Second}
		if r.Data == "@" { // all other targets are absolute
			listed.value = zone
		}
		all.add(libdns.AbsoluteName(r.Name, zone+"."), listed)
	}
	return all.lookUp(zone, names), nil
}

// writeAddresses adds before it removes, so that the name always has an address.
func (p digitalOceanProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	if _, err := p.AppendRecords(ctx, zone, change.toRecords(zone, change.added())); err != nil {
		return err
	}
	if change.Found.Inherited {
		return nil // the records are the wildcard's
	}

	for _, record := range change.Found.records {
		id, err := strconv.Atoi(record.id)
		if err != nil {
			return err
		}
		switch addr := record.addr(); {
		case !slices.Contains(change.Wanted, addr):
			_, err = p.domains.DeleteRecord(ctx, zone, id)
		case record.ttl != change.TTL:
			name := libdns.RelativeName(change.Name, zone)
			request := &godo.DomainRecordEditRequest{Name: name, Type: api.RecordType(addr), Data: record.value, TTL: int(change.TTL.Seconds())}
			_, _, err = p.domains.EditRecord(ctx, zone, id, request)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
