package dnsprovider

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/libdns/hetzner/v2"
	"github.com/libdns/libdns"
)

// hetznerProvider uses the library for TXT records, and Hetzner's own client for addresses. The library changes a TTL only by deleting
// the record set first, and lists nothing if it cannot parse one record, such as a CAA record with parameters.
type hetznerProvider struct {
	*hetzner.Provider
	client *hcloud.Client
}

func newHetznerProvider(token string) hetznerProvider {
	return hetznerProvider{Provider: hetzner.New(token), client: hcloud.NewClient(hcloud.WithToken(token))}
}

// AppendRecords leaves the TTL of an existing set as it is, because Hetzner refuses a value with another.
func (p hetznerProvider) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	for _, record := range records {
		rr := record.RR()
		set, err := p.findSet(ctx, zone, rr)
		if err != nil {
			return nil, err
		}
		if set != nil {
			rr.TTL = 0
		}
		if _, err := p.Provider.AppendRecords(ctx, zone, []libdns.Record{rr}); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// DeleteRecords looks for each TXT record first, because the library takes an unknown zone for a record that is already gone.
func (p hetznerProvider) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	var existing []libdns.Record
	for _, record := range records {
		set, err := p.findSet(ctx, zone, record.RR())
		if err != nil {
			return nil, err
		}
		hasValue := func(r hcloud.ZoneRRSetRecord) bool { return r.Value == `"`+record.RR().Data+`"` }
		if set != nil && slices.ContainsFunc(set.Records, hasValue) {
			existing = append(existing, record)
		}
	}
	return p.Provider.DeleteRecords(ctx, zone, existing)
}

func (p hetznerProvider) findZone(ctx context.Context, name string) (*hcloud.Zone, error) {
	zone, _, err := p.client.Zone.GetByName(ctx, trimDot(name))
	if err == nil && zone == nil {
		return nil, fmt.Errorf("the token's project has no zone %s", trimDot(name))
	}
	return zone, err
}

// findSet returns the set with a record's name and type, or nil.
func (p hetznerProvider) findSet(ctx context.Context, zoneName string, rr libdns.RR) (*hcloud.ZoneRRSet, error) {
	zone, err := p.findZone(ctx, zoneName)
	if err != nil {
		return nil, err
	}
	set, _, err := p.client.Zone.GetRRSetByNameAndType(ctx, zone, rr.Name, hcloud.ZoneRRSetType(rr.Type))
	return set, err
}

func (p hetznerProvider) readAddresses(ctx context.Context, zoneName string, names []string) (map[string]Addresses, error) {
	zone, err := p.findZone(ctx, zoneName)
	if err != nil {
		return nil, err
	}
	sets, err := p.client.Zone.AllRRSets(ctx, zone)
	if err != nil {
		return nil, err
	}

	all := listing{}
	for _, set := range sets {
		ttl := zone.TTL
		if set.TTL != nil {
			ttl = *set.TTL
		}
		for _, record := range set.Records {
			all.addRelative(zoneName, libdns.RR{Name: set.Name, Type: string(set.Type), Data: record.Value, TTL: time.Duration(ttl) * time.Second})
		}
	}
	return all.lookUp(zoneName, names), nil
}

// writeAddresses adds before it removes, so that the name always has an address. Hetzner creates a set with its first value, and
// deletes it with its last.
func (p hetznerProvider) writeAddresses(ctx context.Context, zone string, change Change) error {
	name := libdns.RelativeName(change.Name, zone)
	ttl := int(change.TTL.Seconds())
	setOf := func(recordType string) *hcloud.ZoneRRSet {
		return &hcloud.ZoneRRSet{Zone: &hcloud.Zone{Name: zone}, Name: name, Type: hcloud.ZoneRRSetType(recordType)}
	}
	// Hetzner only begins a change when it answers, and may fail later.
	await := func(action *hcloud.Action, _ *hcloud.Response, err error) error {
		if err != nil {
			return err
		}
		return p.client.Action.WaitFor(ctx, action)
	}

	for recordType, addrs := range byType(change.added()) {
		options := hcloud.ZoneRRSetAddRecordsOpts{Records: hetznerRecords(change, addrs)}
		if len(change.existing(recordType)) == 0 {
			options.TTL = &ttl
		}
		if err := await(p.client.Zone.AddRRSetRecords(ctx, setOf(recordType), options)); err != nil {
			return err
		}
	}
	for recordType, addrs := range byType(change.removed()) {
		options := hcloud.ZoneRRSetRemoveRecordsOpts{Records: hetznerRecords(change, addrs)}
		if err := await(p.client.Zone.RemoveRRSetRecords(ctx, setOf(recordType), options)); err != nil {
			return err
		}
	}
	for recordType := range byType(change.Wanted) {
		if !change.changesTTL(recordType) {
			continue
		}
		if err := await(p.client.Zone.ChangeRRSetTTL(ctx, setOf(recordType), hcloud.ZoneRRSetChangeTTLOpts{TTL: &ttl})); err != nil {
			return err
		}
	}
	return nil
}

func hetznerRecords(change Change, addrs []netip.Addr) (records []hcloud.ZoneRRSetRecord) {
	for _, addr := range addrs {
		records = append(records, hcloud.ZoneRRSetRecord{Value: change.spell(addr)})
	}
	return records
}
