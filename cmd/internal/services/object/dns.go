package object

import (
	"context"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// KeyDNSDomain, followed by a domain's name, holds a DNSDomain.
const (
	KeyDNSPrefix = "dns/"
	KeyDNSDomain = KeyDNSPrefix + "domain/"
)

// DNSDomain is a domain in which the leader keeps the routes' A and AAAA records.
type DNSDomain struct {
	api.DNSDomain
	Zone string // the zone at the provider that has the domain

	Rev store.Revision `json:"-"`
}

// DNSDomains returns the domains, sorted by name.
func DNSDomains(ctx context.Context, s store.Store, fresh bool) ([]*DNSDomain, error) {
	return list(ctx, s, KeyDNSDomain, fresh, func(v *DNSDomain, p store.Pair) { v.Rev = p.Rev })
}
