package records

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
)

// maxHostsPerName limits the hosts that the cluster adds to a name. Providers limit the records of a zone, Cloudflare's free plan
// to 200.
const maxHostsPerName = 8

// planner decides on the records of one domain's names. It does no I/O.
type planner struct {
	hosts    []candidate
	own      []netip.Addr // the addresses that the cluster may remove
	maxHosts int
	ttl      time.Duration
}

// candidate is a host as one domain sees it.
type candidate struct {
	host
	usable []netip.Addr // those of addrs that visitors can reach
}

func newPlanner(domain api.DNSDomain, hosts []host, l ledger) planner {
	p := planner{own: l.Addresses, maxHosts: maxHostsPerName, ttl: domain.RecordTTL()}
	if dnsprovider.AddressLimitsOf(domain.Provider).HoldsOneHost {
		p.maxHosts = 1
	}

	// A name server of one's own, and no public IPv4 address anywhere: that is a site for a LAN.
	isPublicIPv4 := func(addr netip.Addr) bool { return addr.Is4() && api.Public(addr) }
	hasPublicIPv4 := func(h host) bool { return slices.ContainsFunc(h.addrs, isPublicIPv4) }
	isPrivateZone := domain.Provider == api.DNSProviderRFC2136 && !slices.ContainsFunc(hosts, hasPublicIPv4)

	for _, h := range hosts {
		// A host behind a cloud's NAT may have a public IPv6 address, but a name with only that would fail many visitors.
		isBehindNAT := slices.ContainsFunc(h.addrs, func(addr netip.Addr) bool { return !api.Public(addr) })
		if isBehindNAT && !h.isLabelled && !isPrivateZone {
			h.addrs = nil
		}
		// A firewall may admit only a CDN. If the records have had such an address, a user has vouched for it.
		c := candidate{host: h, usable: without(without(h.addrs, h.lost), without(h.neverReached, l.Listed))}

		switch {
		case h.standing == out:
		case len(h.addrs) == 0:
			c.standing = out
			c.leftOut = "its public address is not known"
		case p.maxHosts == 1 && !slices.ContainsFunc(c.addrs, netip.Addr.Is4):
			c.standing = out
			c.leftOut = "the provider needs an IPv4 address"
		case len(c.usable) == 0 && h.standing != undecided:
			c.standing = out
			c.leftOut = "its ports 80 and 443 cannot be reached"
		}
		p.hosts = append(p.hosts, c)
		p.own = sorted(p.own, h.addrs)
	}
	return p
}

func (p planner) withStanding(s standing) []candidate {
	return slices.DeleteFunc(slices.Clone(p.hosts), func(c candidate) bool { return c.standing != s })
}

// hostAddresses returns the addresses of the present hosts.
func (p planner) hostAddresses() (addrs []netip.Addr) {
	for _, c := range p.hosts {
		addrs = sorted(addrs, c.addrs)
	}
	return addrs
}

// ownership says whether a name is the cluster's: api.DNSKept, api.DNSShared or api.DNSElsewhere.
func (p planner) ownership(found dnsprovider.Addresses) api.DNSNameStatus {
	foreign := without(found.Addrs, p.own)
	switch {
	case found.Alias != "":
		return api.DNSNameStatus{State: api.DNSElsewhere, Target: found.Alias}
	case len(foreign) == 0:
		return api.DNSNameStatus{State: api.DNSKept}
	case len(foreign) == len(found.Addrs) || found.Inherited:
		return api.DNSNameStatus{State: api.DNSElsewhere, Target: api.JoinAddresses(foreign)}
	}
	return api.DNSNameStatus{State: api.DNSShared, Target: api.JoinAddresses(foreign)}
}

// wanted returns the addresses that a route's name should have. Unless they include a sound host, they are those that it has.
func (p planner) wanted(found dnsprovider.Addresses, entry nameEntry) []netip.Addr {
	state := p.ownership(found).State
	if state == api.DNSElsewhere {
		return found.Addrs
	}
	allowed := p.own
	if state == api.DNSShared {
		allowed = sorted(found.Addrs, entry.TakenOut)
	}

	sound := p.withStanding(serving)
	isAllowed := func(c candidate) bool { return len(within(c.usable, allowed)) > 0 }
	if !slices.ContainsFunc(sound, isAllowed) {
		sound = p.withStanding(recovering)
	}
	sound = slices.DeleteFunc(sound, func(c candidate) bool { return !isAllowed(c) })
	if len(sound) == 0 {
		return found.Addrs
	}

	wanted := without(found.Addrs, p.own)
	hostCount := 0
	for _, c := range p.withStanding(undecided) {
		if kept := within(c.addrs, found.Addrs); len(kept) > 0 {
			wanted = sorted(wanted, kept)
			hostCount++
		}
	}

	// The hosts that the name has come first, so that the limit replaces none.
	isListed := func(c candidate) bool { return len(within(c.addrs, found.Addrs)) > 0 }
	listed := slices.DeleteFunc(slices.Clone(sound), func(c candidate) bool { return !isListed(c) })
	for _, c := range slices.Concat(listed, slices.DeleteFunc(sound, isListed)) {
		if p.maxHosts == 1 && hostCount > 0 {
			break // hosts may share an address
		}
		if isListed(c) || hostCount < p.maxHosts {
			wanted = sorted(wanted, p.fit(within(c.usable, allowed)))
			hostCount++
		}
	}
	return wanted
}

// fit returns those of one host's sorted addresses that the provider can hold.
func (p planner) fit(addrs []netip.Addr) []netip.Addr {
	if p.maxHosts > 1 {
		return addrs
	}
	return slices.CompactFunc(addrs, func(a, b netip.Addr) bool { return a.Is4() == b.Is4() })
}

// plan returns the change that a name needs, if any. An expired name has had no route for a while.
func (p planner) plan(name string, found dnsprovider.Addresses, entry nameEntry, isExpired bool) (_ dnsprovider.Change, isNeeded bool) {
	change := dnsprovider.Change{Name: name, Found: found, TTL: p.ttl}
	state := p.ownership(found).State
	if state != api.DNSKept {
		change.TTL = cmp.Or(found.TTL, p.ttl) // all records of a name have one TTL, and some are not the cluster's
	}

	if isExpired {
		return change, state == api.DNSKept && entry.Created && len(found.Addrs) > 0 && !found.Inherited
	}

	change.Wanted = p.wanted(found, entry)
	if state == api.DNSElsewhere || len(change.Wanted) == 0 {
		return change, false
	}
	// A name gets records of its own, because a wildcard stops answering for it once anything exists below it.
	hasOtherTTL := found.TTL != 0 && found.TTL != change.TTL
	return change, found.Inherited || hasOtherTTL || !slices.Equal(change.Wanted, found.Addrs)
}
