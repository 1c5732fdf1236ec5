package api

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ACMEOptions are the settings for ordering certificates that go beyond the choice of a CA. They name secrets, and
// never hold their content.
type ACMEOptions struct {
	// DNS lists the domains whose names are validated by DNS challenges. All other names get HTTP challenges.
	DNS []DNSDomain `json:",omitempty"`

	// EABKeyID and EABSecret are an external account binding: its key's ID, and the secret with its HMAC key.
	EABKeyID  string `json:",omitempty"`
	EABSecret string `json:",omitempty"`

	// Profile is the kind of certificate to order. Empty means the CA's default.
	Profile string `json:",omitempty"`
}

// DNSDomain says how to change the DNS records of a domain and of all names below it. Its text is
// DOMAIN,provider=NAME,secret=SECRET[,server=HOST][,resolver=HOST][,wait=DURATION][,ttl=DURATION].
type DNSDomain struct {
	Name     string // lower case, in punycode
	Provider DNSProvider
	Secret   string // the name of the secret with the token or the TSIG key

	Server   string        `json:",omitempty"` // HOST:PORT that takes the updates of DNSProviderRFC2136
	Resolver string        `json:",omitempty"` // HOST:PORT that sees the DNS as the CA does; empty means the host's resolver
	Wait     time.Duration `json:",omitempty"` // the longest wait for the name servers to have a record; 0 means the default
	TTL      time.Duration `json:",omitempty"` // of the A and AAAA records; see RecordTTL
}

// DNSProvider is a company or a protocol through which DNS records are changed.
type DNSProvider string

// The providers.
const (
	DNSProviderCloudflare   DNSProvider = "cloudflare"
	DNSProviderDeSEC        DNSProvider = "desec"
	DNSProviderDigitalOcean DNSProvider = "digitalocean"
	DNSProviderDuckDNS      DNSProvider = "duckdns"
	DNSProviderGandi        DNSProvider = "gandi"
	DNSProviderHetzner      DNSProvider = "hetzner"
	DNSProviderOVH          DNSProvider = "ovh"
	DNSProviderRFC2136      DNSProvider = "rfc2136"
)

// maxDNSWait limits DNSDomain.Wait.
const maxDNSWait = 30 * time.Minute

// DNSDomainOf returns the longest domain that covers a name, which may be a wildcard.
func (o ACMEOptions) DNSDomainOf(name string) (longest DNSDomain, found bool) {
	for _, domain := range o.DNS {
		if domain.Covers(name) && len(domain.Name) > len(longest.Name) {
			longest = domain
		}
	}
	return longest, longest.Name != ""
}

// Equal reports whether the options are the same.
func (o ACMEOptions) Equal(other ACMEOptions) bool {
	return slices.Equal(o.DNS, other.DNS) && o.EABKeyID == other.EABKeyID && o.EABSecret == other.EABSecret && o.Profile == other.Profile
}

// Covers reports whether name is the domain or lies below it.
func (d DNSDomain) Covers(name string) bool { return strings.HasSuffix("."+name, "."+d.Name) }

// NeedsHTTPChallenge reports whether a CA must reach port 80 of the route's name to issue its certificate.
func (r RouteStatus) NeedsHTTPChallenge() bool {
	usesDNS := strings.HasPrefix(r.Host, "*.") || r.Certificate != nil && r.Certificate.DNSProvider != ""
	return r.Issuer == IssuerACME && !usesDNS
}

// ParseDNSDomain reads the text of a DNSDomain. Its errors quote no option, because a user may have put a token there.
func ParseDNSDomain(text string) (DNSDomain, error) {
	fields := strings.Split(text, ",")
	domain := DNSDomain{Name: fields[0]}
	seen := map[string]bool{}
	for i, field := range fields[1:] {
		key, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		if seen[key] {
			return DNSDomain{}, fmt.Errorf("%s= is given twice", key)
		}
		seen[key] = true

		switch key {
		case "provider":
			domain.Provider = DNSProvider(strings.ToLower(value))
		case "secret":
			domain.Secret = value
		case "server":
			domain.Server = value
		case "resolver":
			domain.Resolver = value
		case "wait":
			wait, err := time.ParseDuration(value)
			if err != nil || wait == 0 {
				return DNSDomain{}, errors.New("wait= takes a duration such as 5m")
			}
			domain.Wait = wait
		case "ttl":
			ttl, err := time.ParseDuration(value)
			if err != nil || ttl == 0 {
				return DNSDomain{}, errors.New("ttl= takes a duration such as 60s")
			}
			domain.TTL = ttl
		default:
			return DNSDomain{}, fmt.Errorf("option %d is unknown: the options are provider=, secret=, server=, resolver=, wait= and ttl=", i+1)
		}
	}
	return domain.Normalize()
}

// ParseDomainName returns a name as DNSDomain.Name has it. A wildcard stands for its domain.
func ParseDomainName(text string) (string, error) {
	name, err := parseHost(strings.TrimSpace(text))
	if err != nil || isAddress(name) {
		return "", errors.New("it must begin with a domain, such as example.com")
	}
	return strings.TrimPrefix(name, "*."), nil
}

// Normalize validates the domain's settings, and returns them in the form in which they are stored.
func (d DNSDomain) Normalize() (DNSDomain, error) {
	var err error
	if d.Name, err = ParseDomainName(d.Name); err != nil {
		return DNSDomain{}, err
	}
	if d.Server, err = normalizeNameServer("server", d.Server); err != nil {
		return DNSDomain{}, err
	}
	if d.Resolver, err = normalizeNameServer("resolver", d.Resolver); err != nil {
		return DNSDomain{}, err
	}

	providers := []DNSProvider{
		DNSProviderCloudflare, DNSProviderDeSEC, DNSProviderDigitalOcean, DNSProviderDuckDNS, DNSProviderGandi,
		DNSProviderHetzner, DNSProviderOVH, DNSProviderRFC2136,
	}
	switch {
	case !slices.Contains(providers, d.Provider):
		return DNSDomain{}, errors.New("it needs provider= with cloudflare, desec, digitalocean, duckdns, gandi, hetzner, ovh or rfc2136, " +
			"as in example.com,provider=cloudflare,secret=SECRET")
	case d.Secret == "":
		return DNSDomain{}, errors.New("it needs secret= with the name of the secret that holds the token or key")
	case d.Provider == DNSProviderRFC2136 && d.Server == "":
		return DNSDomain{}, errors.New("provider=rfc2136 needs server= with the name server that takes updates")
	case d.Provider != DNSProviderRFC2136 && d.Server != "":
		return DNSDomain{}, errors.New("server= is only for provider=rfc2136")
	case d.Wait < 0 || d.Wait > maxDNSWait:
		return DNSDomain{}, fmt.Errorf("wait= must be positive and at most %.0fm", maxDNSWait.Minutes())
	}
	return d, d.checkTTL()
}

// normalizeNameServer converts HOST[:PORT] to HOST:PORT. An empty text is valid.
func normalizeNameServer(option, text string) (string, error) {
	if text == "" {
		return "", nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = text, "53"
	}

	host, hostErr := parseHost(host)
	number, portErr := strconv.ParseUint(port, 10, 16)
	if hostErr != nil || portErr != nil || number == 0 || strings.HasPrefix(host, "*") {
		return "", fmt.Errorf("%s= takes a name or an address with an optional port, such as ns1.example.com or 192.0.2.53:53", option)
	}
	return net.JoinHostPort(host, port), nil
}
