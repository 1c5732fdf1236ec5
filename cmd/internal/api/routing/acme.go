package routing

import (
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
)

// MissingSetting tells the user what to set before a certificate can be ordered for a name. It returns "" if nothing is missing.
func MissingSetting(name string, settings api.EdgeSettings, options api.ACMEOptions) string {
	_, hasDNSProvider := options.DNSDomainOf(name)
	domain, isWildcard := strings.CutPrefix(name, "*.")
	switch {
	case !Orders(settings):
		return NoAccount
	case isWildcard && !hasDNSProvider:
		return "a CA certifies a wildcard only through DNS: run `" + AddDNSCommand(domain) + "`, or add ,cert=SECRET to the route"
	}
	return ""
}

// AddDNSCommand returns the command that turns DNS challenges on for a domain.
func AddDNSCommand(domain string) string {
	return "minictl cluster update --acme-dns-add " + domain + ",provider=NAME,secret=SECRET"
}
