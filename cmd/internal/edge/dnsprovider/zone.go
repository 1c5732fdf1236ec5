package dnsprovider

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// addressProvider reads and writes A and AAAA records. Names and zones have no final dot.
type addressProvider interface {
	readAddresses(ctx context.Context, zone string, names []string) (map[string]Addresses, error)
	writeAddresses(ctx context.Context, zone string, change Change) error
}

// publisher is a provider whose name servers get changes only on request. Its writeAddresses ends with that request.
type publisher interface {
	publish(ctx context.Context, zone string) error
}

// Addresses is what a zone answers for one name.
type Addresses struct {
	Addrs []netip.Addr  // sorted
	TTL   time.Duration // the longest; 0 if resolvers do not get these addresses, as for Cloudflare's proxied records
	// Alias is the target of the name's CNAME record, or describes the name server to which the name is delegated.
	Alias string
	// Inherited is set if the addresses are a wildcard's.
	Inherited bool
	// Wildcard is the name of that wildcard, if the provider lists its zones.
	Wildcard string
	// Proxied is set if visitors reach them through Cloudflare.
	Proxied bool

	records     []listedRecord // those of Addrs, if the provider has listed them
	recordsPath string         // in Cloudflare's API
}

// Change gives a name the wanted addresses.
type Change struct {
	Name   string
	Found  Addresses // from Zone.Read
	Wanted []netip.Addr
	TTL    time.Duration
	// Proxied asks for that in a new name. A name that is proxied stays so.
	Proxied bool
}

func (c Change) added() []netip.Addr {
	if c.Found.Inherited {
		return c.Wanted
	}
	return slices.DeleteFunc(slices.Clone(c.Wanted), func(a netip.Addr) bool { return slices.Contains(c.Found.Addrs, a) })
}

func (c Change) removed() []netip.Addr {
	if c.Found.Inherited {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Found.Addrs), func(a netip.Addr) bool { return slices.Contains(c.Wanted, a) })
}

// existing returns the name's own records of one type.
func (c Change) existing(recordType string) []listedRecord {
	if c.Found.Inherited {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Found.records), func(r listedRecord) bool { return r.kind != recordType })
}

// changesTTL reports whether one of the name's own records of a type has another TTL than the wanted one.
func (c Change) changesTTL(recordType string) bool {
	return slices.ContainsFunc(c.existing(recordType), func(r listedRecord) bool { return r.ttl != c.TTL })
}

// toRecords returns the records that give the name those addresses.
func (c Change) toRecords(zone string, addrs []netip.Addr) (records []libdns.Record) {
	for _, addr := range addrs {
		records = append(records, libdns.RR{Name: libdns.RelativeName(c.Name, zone), Type: api.RecordType(addr), Data: c.spell(addr), TTL: c.TTL})
	}
	return records
}

// spell returns an address as the name's record has it. A provider finds a value by its text, and an IPv6 address has many spellings.
func (c Change) spell(addr netip.Addr) string {
	for _, record := range c.existing(api.RecordType(addr)) {
		if record.addr() == addr {
			return record.value
		}
	}
	return addr.String()
}

// byType groups addresses by the type of their records.
func byType(addrs []netip.Addr) map[string][]netip.Addr {
	groups := map[string][]netip.Addr{}
	for _, addr := range addrs {
		recordType := api.RecordType(addr)
		groups[recordType] = append(groups[recordType], addr)
	}
	return groups
}

// AddressLimits are the ways in which a provider's addresses differ from those of a plain name server.
type AddressLimits struct {
	// HoldsOneHost is set if a name can have only one A and one AAAA record.
	HoldsOneHost bool
	// ReadsLate is set if Zone.Read may miss a change for as long as the TTL.
	ReadsLate bool
	// ReadInterval is the least time between reads without a reason, if the provider allows few requests.
	ReadInterval time.Duration
}

// AddressLimitsOf returns a provider's limits.
func AddressLimitsOf(name api.DNSProvider) AddressLimits {
	switch name {
	case api.DNSProviderDuckDNS:
		return AddressLimits{HoldsOneHost: true, ReadsLate: true}
	case api.DNSProviderDeSEC:
		return AddressLimits{ReadInterval: 15 * time.Minute} // an account has 2,000 requests a day
	}
	return AddressLimits{}
}

// RecordName returns the name whose records answer for a route's name. At Duck DNS, a registered name answers for all below it.
func RecordName(provider api.DNSProvider, name string) string {
	zone := traitsOf(provider).onlyZone
	below, isInZone := strings.CutSuffix(name, "."+zone)
	if zone == "" || !isInZone {
		return name
	}
	return below[strings.LastIndex(below, ".")+1:] + "." + zone
}

// Zone reads and writes the addresses in one zone.
type Zone interface {
	// Read returns the addresses of each of the names.
	Read(ctx context.Context, names []string) (map[string]Addresses, error)
	// Write makes a change. After an error, a part of it may have been made.
	Write(ctx context.Context, change Change) error
	// Publish passes on to the name servers what a failed Write has left with the provider, where Read already shows it.
	Publish(ctx context.Context) error
}

// providerZone gives a provider its time limits, and words its errors.
type providerZone struct {
	name       string
	domain     api.DNSDomain
	provider   addressProvider
	credential string
}

// OpenZone returns a zone at the domain's provider, without contacting that. secret is the content of the domain's secret.
func (c *Client) OpenZone(domain api.DNSDomain, zone string, secret []byte) (Zone, error) {
	p, credential, err := c.newProvider(domain, secret)
	if err != nil {
		return nil, explainSecret(domain, err)
	}
	return &providerZone{name: zone, domain: domain, provider: p, credential: credential}, nil
}

// FindZone returns the zone that has the domain at its provider. It changes nothing, so it cannot tell whether the secret may write.
func (c *Client) FindZone(ctx context.Context, domain api.DNSDomain, secret []byte) (string, error) {
	candidates := []string{traitsOf(domain.Provider).onlyZone}
	if candidates[0] == "" {
		var err error
		if candidates, err = c.resolverFor(domain).candidateZones(ctx, Record{Name: domain.Name, Domain: domain}); err != nil {
			candidates = []string{domain.Name} // the provider will tell
		}
	}

	var firstErr error
	for _, name := range candidates {
		zone, err := c.OpenZone(domain, name, secret)
		if err != nil {
			return "", err
		}
		if _, err = zone.Read(ctx, []string{domain.Name}); err == nil {
			return name, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return "", firstErr
}

// Read implements Zone.
func (z *providerZone) Read(ctx context.Context, names []string) (found map[string]Addresses, err error) {
	err = callProvider(ctx, func(ctx context.Context) (err error) {
		found, err = z.provider.readAddresses(ctx, z.name, names)
		return err
	})
	if err != nil {
		return nil, explain("read the records of "+z.domain.Name, z.domain, z.credential, err)
	}
	return found, nil
}

// Write implements Zone.
func (z *providerZone) Write(ctx context.Context, change Change) error {
	write := func(ctx context.Context) error { return z.provider.writeAddresses(ctx, z.name, change) }
	err := callProvider(ctx, write)
	if err == nil {
		return nil
	}

	// A zone that has reached its quota takes no record, but a dead host must still leave it.
	added := change.added()
	change.Wanted = slices.DeleteFunc(slices.Clone(change.Wanted), func(addr netip.Addr) bool { return slices.Contains(added, addr) })
	if len(added) > 0 && len(change.Wanted) > 0 && len(change.removed()) > 0 {
		_ = callProvider(ctx, write) // the first error says more
	}
	return explain("change the addresses of "+change.Name, z.domain, z.credential, err)
}

// Publish implements Zone.
func (z *providerZone) Publish(ctx context.Context) error {
	p, isPublisher := z.provider.(publisher)
	if !isPublisher {
		return nil
	}
	if err := callProvider(ctx, func(ctx context.Context) error { return p.publish(ctx, z.name) }); err != nil {
		return explain("publish the records of "+z.domain.Name, z.domain, z.credential, err)
	}
	return nil
}

// addrsOf returns the addresses in the A and AAAA records among records, sorted.
func addrsOf(records []dns.RR) (addrs []netip.Addr) {
	for _, record := range records {
		var addr netip.Addr
		switch record := record.(type) {
		case *dns.A:
			addr, _ = netip.AddrFromSlice(record.A.To4())
		case *dns.AAAA:
			addr, _ = netip.AddrFromSlice(record.AAAA)
		}
		if addr.IsValid() {
			addrs = append(addrs, addr)
		}
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return addrs
}
