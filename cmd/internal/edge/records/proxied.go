package records

import (
	"strings"

	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
)

// areAllProxied reports whether the cluster has names with records, and each is proxied. A new name must not expose the hosts then.
func (d *domainKeeper) areAllProxied(p planner) bool {
	isAnyProxied := false
	for _, found := range d.found {
		if len(within(found.Addrs, p.own)) == 0 {
			continue
		}
		if !found.Proxied {
			return false
		}
		isAnyProxied = true
	}
	return isAnyProxied
}

// isTooDeep reports whether a name's first records are left to the user, because they would be proxied at a depth that Cloudflare's
// free certificate does not cover. Browsers would refuse such a name, and an unproxied one would show the hosts' addresses for good.
//
// The token cannot list the certificates that a user has bought. A proxied wildcard of the name's own level stands for one.
func (d *domainKeeper) isTooDeep(p planner, name string, found dnsprovider.Addresses) bool {
	_, parent, _ := strings.Cut(name, ".")
	switch {
	case name == d.domain.Zone || parent == d.domain.Zone:
		return false
	case len(found.Addrs) == 0:
		return d.areAllProxied(p)
	}
	return found.Inherited && found.Proxied && found.Wildcard != "*."+parent
}
