package dnsprovider

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
)

// maxAliases limits a chain of CNAME records.
const maxAliases = 8

// unusedLabel begins a name for which only a wildcard answers.
const unusedLabel = "_minictl-unused"

// targetPattern matches the CNAME targets that are followed. Providers put the name into URLs without escaping it.
var targetPattern = regexp.MustCompile(`^[a-z0-9_-]+(\.[a-z0-9_-]+)+$`)

// Locate returns the record, without its value, that a CA looks for to validate a name or a wildcard. One of the options'
// domains must cover the name. If a CNAME record leads into another of the domains, the record gets that domain's provider.
func (c *Client) Locate(ctx context.Context, name string, options api.ACMEOptions) (Record, error) {
	domain, _ := options.DNSDomainOf(name)
	record := Record{Name: "_acme-challenge." + strings.TrimPrefix(name, "*."), Domain: domain}

	for range maxAliases {
		if zone := traitsOf(record.Domain.Provider).onlyZone; zone != "" && dns.IsSubDomain(zone, record.Name) {
			record.Zones = []string{zone}
			return record, nil
		}

		resolver := c.resolverFor(record.Domain)
		target, err := resolver.delegation(ctx, record.Name)
		if err == nil && target == "" {
			record.Zones, err = resolver.candidateZones(ctx, record)
		}
		if err != nil {
			return Record{}, fmt.Errorf("%w: check the domain's DNS, or add ,resolver=ADDRESS to --acme-dns-add", err)
		}
		if target == "" {
			return record, nil
		}

		record.Name = target
		if targetDomain, isCovered := options.DNSDomainOf(target); isCovered {
			record.Domain = targetDomain
		}
	}
	return Record{}, fmt.Errorf("the CNAME records at %s form a loop, or a chain of %d or more", record.Name, maxAliases)
}

// delegation returns the target of the name's own CNAME record, or "".
func (r resolver) delegation(ctx context.Context, name string) (string, error) {
	target, err := r.alias(ctx, name)
	if err != nil || target == "" {
		return "", err
	}

	// A wildcard's CNAME record also answers for the name, but only until the name gets a record of its own.
	_, parent, _ := strings.Cut(name, ".")
	wildcardTarget, err := r.alias(ctx, unusedLabel+"."+parent)
	if err != nil || wildcardTarget == target {
		return "", err
	}
	if !targetPattern.MatchString(target) {
		return "", fmt.Errorf("the CNAME record of %s points to the invalid name %q", name, target)
	}
	return target, nil
}

func (r resolver) alias(ctx context.Context, name string) (string, error) {
	records, err := r.lookup(ctx, name, dns.TypeCNAME)
	for _, record := range records {
		if cname, ok := record.(*dns.CNAME); ok {
			return trimDot(cname.Target), nil
		}
	}
	return "", err
}

// candidateZones returns the zone that the resolver sees the record in, and then the configured domain. With split DNS, the
// resolver may see no zone, or an internal one that the provider does not have.
func (r resolver) candidateZones(ctx context.Context, record Record) ([]string, error) {
	var zones []string
	for name := record.Name; strings.Contains(name, "."); _, name, _ = strings.Cut(name, ".") {
		soa, err := r.lookup(ctx, name, dns.TypeSOA)
		if err != nil {
			return nil, err
		}
		if len(soa) > 0 {
			zones = append(zones, name)
			break
		}
	}

	if record.Domain.Covers(record.Name) {
		zones = append(zones, record.Domain.Name)
	}
	if len(zones) == 0 {
		return nil, fmt.Errorf("%s is in no DNS zone", record.Name)
	}
	return slices.Compact(zones), nil
}
