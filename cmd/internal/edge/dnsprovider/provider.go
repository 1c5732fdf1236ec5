package dnsprovider

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/libdns/cloudflare"
	"github.com/libdns/desec"
	"github.com/libdns/duckdns"
	"github.com/libdns/gandi"
	"github.com/libdns/libdns"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/textfile"
)

// provider changes DNS records. Deleting a record that does not exist is no error.
type provider interface {
	libdns.RecordAppender
	libdns.RecordDeleter
	addressProvider
}

// traits are the ways in which providers differ.
type traits struct {
	credential string        // what the secret must hold, for error messages
	ttl        time.Duration // of a challenge's record
	// settleTime is waited after all name servers have a record, because with anycast the CA reaches other machines.
	settleTime    time.Duration
	holdsOneValue bool   // a new TXT value replaces the last one
	onlyZone      string // set if all of the provider's names are in one zone
}

func traitsOf(name api.DNSProvider) traits {
	switch name {
	case api.DNSProviderCloudflare:
		return traits{credential: "an API token with Zone:Read and DNS:Edit for that zone", ttl: name.LeastTTL(), settleTime: 10 * time.Second}
	case api.DNSProviderGandi:
		return traits{credential: "a personal access token that may change that zone", ttl: name.LeastTTL(), settleTime: 20 * time.Second}
	case api.DNSProviderHetzner:
		return traits{credential: "a Read & Write API token of that zone's project", ttl: name.LeastTTL(), settleTime: 20 * time.Second}
	case api.DNSProviderDigitalOcean:
		return traits{credential: "an API token with all scopes of domain", ttl: name.LeastTTL(), settleTime: 30 * time.Second}
	case api.DNSProviderOVH:
		return traits{credential: "keys that may GET, POST, PUT and DELETE /domain/zone/*", ttl: name.LeastTTL(), settleTime: 20 * time.Second}
	case api.DNSProviderDeSEC:
		// Its many sites each fetch a change on their own.
		return traits{credential: "a token that may change that zone", ttl: name.LeastTTL(), settleTime: time.Minute}
	case api.DNSProviderDuckDNS:
		// The previous value stays in the CA's cache for its TTL, which is always a minute.
		return traits{credential: "the token of that name's account", settleTime: time.Minute, holdsOneValue: true, onlyZone: "duckdns.org"}
	default:
		return traits{credential: "a TSIG key that may update those records"}
	}
}

// maxTokenLength is no part of tokenPattern, which would then have as many states, and delay the start of every compose command.
const maxTokenLength = 1000

var tokenPattern = regexp.MustCompile(`^[A-Za-z0-9._~+/-]{8,}=*$`)

// newProvider returns the domain's provider, and the part of its secret that must never be shown.
func (c *Client) newProvider(domain api.DNSDomain, secret []byte) (p provider, credential string, err error) {
	decoded, err := textfile.Decode(secret)
	if err != nil {
		return nil, "", errors.New("it is not text")
	}
	text := strings.TrimSpace(string(decoded))

	if domain.Provider == api.DNSProviderRFC2136 {
		key, err := parseTSIGKey(text)
		return rfc2136{client: c, server: domain.Server, key: key}, key.secret, err
	}
	if domain.Provider == api.DNSProviderOVH {
		return newOVHProvider(text)
	}
	if len(text) > maxTokenLength || !tokenPattern.MatchString(text) {
		return nil, "", errors.New("it must hold only the token, without a name, quotes or further lines")
	}

	switch domain.Provider {
	case api.DNSProviderCloudflare:
		return cloudflareProvider{&cloudflare.Provider{APIToken: text}}, text, nil
	case api.DNSProviderGandi:
		return gandiProvider{&gandi.Provider{BearerToken: text}}, text, nil
	case api.DNSProviderHetzner:
		return newHetznerProvider(text), text, nil
	case api.DNSProviderDigitalOcean:
		p, err := newDigitalOceanProvider(text)
		return p, text, err
	case api.DNSProviderDeSEC:
		return deSECProvider{&desec.Provider{Token: text}}, text, nil
	case api.DNSProviderDuckDNS:
		return duckDNSProvider{Provider: &duckdns.Provider{APIToken: text}, resolver: c.resolverFor(domain)}, text, nil
	}
	return nil, "", fmt.Errorf("this release does not know its provider %s", domain.Provider)
}

// findValue returns a record as the zone's listing spells it, or nil, and the number of values with its name and type.
func findValue(all []libdns.Record, wanted libdns.RR) (listed libdns.Record, values int) {
	for _, record := range all {
		rr := record.RR()
		if rr.Name != wanted.Name || rr.Type != wanted.Type {
			continue
		}
		values++
		if strings.Trim(rr.Data, `"`) == wanted.Data {
			listed = record
		}
	}
	return listed, values
}
