package dnsprovider

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/libdns/duckdns"
	"github.com/miekg/dns"

	"github.com/minictl/minictl/cmd/internal/api"
)

const duckDNSAPI = "https://www.duckdns.org/update"

// duckDNSProvider uses the library for TXT records. It calls the API itself for addresses, because the library sets one address at
// a time, and Duck DNS takes the caller's address for a missing IPv4 address.
type duckDNSProvider struct {
	*duckdns.Provider
	resolver resolver
}

// readAddresses asks a resolver, because the API cannot be read. So it may see a change only after the TTL.
func (p duckDNSProvider) readAddresses(ctx context.Context, _ string, names []string) (map[string]Addresses, error) {
	found := map[string]Addresses{}
	for _, name := range names {
		addresses := Addresses{TTL: api.DNSProviderDuckDNS.LeastTTL()}
		for _, recordType := range []uint16{dns.TypeA, dns.TypeAAAA} {
			records, err := p.resolver.lookup(ctx, name, recordType)
			if err != nil {
				return nil, err
			}
			addresses.Addrs = append(addresses.Addrs, addrsOf(records)...)
		}
		found[name] = addresses
	}
	return found, nil
}

func (p duckDNSProvider) writeAddresses(ctx context.Context, _ string, change Change) error {
	values := url.Values{}
	for _, addr := range change.Wanted {
		if addr.Is4() {
			values.Set("ip", addr.String())
		} else {
			values.Set("ipv6", addr.String())
		}
	}
	if len(change.Wanted) > 0 && !values.Has("ip") {
		return errors.New("it needs a host with an IPv4 address")
	}

	// An address can only be removed together with the other.
	losesIPv6 := slices.ContainsFunc(change.Found.Addrs, netip.Addr.Is6) && !values.Has("ipv6")
	if losesIPv6 || len(change.Wanted) == 0 {
		if err := p.update(ctx, change.Name, url.Values{"clear": {"true"}}); err != nil || len(change.Wanted) == 0 {
			return err
		}
	}
	return p.update(ctx, change.Name, values)
}

func (p duckDNSProvider) update(ctx context.Context, name string, values url.Values) error {
	values.Set("domains", name)
	values.Set("token", p.APIToken)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, duckDNSAPI+"?"+values.Encode(), nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err == nil && !strings.HasPrefix(string(body), "OK") {
		return errors.New("it has refused the update")
	}
	return err
}
