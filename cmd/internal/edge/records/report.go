package records

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cluster/data/sanitize"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
)

// buildReport describes the domain's hosts and names as the keeper knows them now.
func (d *domainKeeper) buildReport(p planner, isWriting bool) api.DNSReport {
	r := api.DNSReport{Names: map[string]api.DNSNameStatus{}, LongTTLUntil: d.published.LongTTLUntil}
	if d.failure != nil {
		r.Error = sanitize.Line(d.failure.Error())
	}

	isAnyPending := d.hasRoutes() && len(p.withStanding(undecided)) > 0
	r.Changing = len(d.plan(p, slices.Collect(maps.Keys(d.found)))) > 0 || isWriting
	isSettled := d.found != nil && d.failure == nil && !r.Changing
	listed := d.foundAddresses()
	for _, c := range p.hosts {
		status := api.DNSHostStatus{ID: c.id, Name: c.name, Addresses: c.addrs, Labelled: c.isLabelled, LeftOut: c.leftOut}
		status.Pending = d.hasRoutes() && c.standing == undecided
		status.Returning = c.standing == recovering || c.isWithdrawn
		status.Unreached = without(c.addrs, c.usable)
		if c.isWithdrawn && isSettled {
			status.Withdrawn = len(within(c.addrs, d.ledger.Addresses)) == 0
			isCached := slices.ContainsFunc(c.addrs, d.caches.isLatelyRemoved)
			status.Irreplaceable = len(within(c.addrs, listed)) > 0 && !isAnyPending && !isCached
		}
		r.Hosts = append(r.Hosts, status)
	}

	for _, name := range d.routeNames() {
		recordName := dnsprovider.RecordName(d.domain.Provider, name)
		if found, isRead := d.found[recordName]; isRead {
			r.Names[name] = d.describeName(p, recordName, found, isAnyPending)
		}
	}
	return r
}

func (d *domainKeeper) describeName(p planner, name string, found dnsprovider.Addresses, isAnyHostPending bool) api.DNSNameStatus {
	status := p.ownership(found)
	isEmpty := status.State == api.DNSKept && len(found.Addrs) == 0
	switch {
	case slices.Contains(*d.names.Load(), found.Alias): // such as www for the domain itself; that name has its own status
		return api.DNSNameStatus{State: api.DNSKept}
	case status.State == api.DNSKept && d.isTooDeep(p, name, found):
		return api.DNSNameStatus{State: api.DNSTooDeep}
	case d.caches.isArriving(name), isEmpty && (isAnyHostPending || len(p.wanted(found, nameEntry{})) > 0):
		return api.DNSNameStatus{State: api.DNSPending}
	case isEmpty:
		return api.DNSNameStatus{State: api.DNSMissing}
	}
	return status
}
