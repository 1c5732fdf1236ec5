package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// LabelPublicAddress on a node gives the addresses at which visitors reach the host, separated by commas. With NoPublicAddress, the
// host stays out of the DNS records that the cluster keeps.
const LabelPublicAddress = "io.minictl.public-address"

// NoPublicAddress is a value of LabelPublicAddress.
const NoPublicAddress = "none"

// ParsePublicAddresses reads a value of LabelPublicAddress.
func ParsePublicAddresses(text string) ([]netip.Addr, error) {
	if text == NoPublicAddress {
		return nil, nil
	}
	var addrs []netip.Addr
	for field := range strings.SplitSeq(text, ",") {
		addr, err := netip.ParseAddr(strings.TrimSpace(field))
		if err != nil || !addr.IsGlobalUnicast() || addr.Zone() != "" {
			return nil, errors.New("give IP addresses such as 203.0.113.7,2001:db8::7, or " + NoPublicAddress)
		}
		addrs = append(addrs, addr.Unmap())
	}
	slices.SortFunc(addrs, netip.Addr.Compare)
	return slices.Compact(addrs), nil
}

const (
	defaultRecordTTL = time.Minute
	maxRecordTTL     = time.Hour
	// clientCacheTime is how long browsers keep an address that a resolver has given them, whatever its TTL.
	clientCacheTime = time.Minute
)

// LeastTTL returns the shortest TTL that the provider accepts.
func (p DNSProvider) LeastTTL() time.Duration {
	switch p {
	case DNSProviderCloudflare, DNSProviderDuckDNS, DNSProviderHetzner, DNSProviderOVH:
		return time.Minute
	case DNSProviderDigitalOcean:
		return 30 * time.Second
	case DNSProviderGandi:
		return 5 * time.Minute
	case DNSProviderDeSEC:
		return time.Hour
	}
	return time.Second
}

// RecordTTL returns the TTL of the A and AAAA records that the cluster keeps in the domain.
func (d DNSDomain) RecordTTL() time.Duration {
	return cmp.Or(d.TTL, max(defaultRecordTTL, d.Provider.LeastTTL()))
}

// CacheTime returns how long visitors may go on using an address that the name servers no longer have.
func (d DNSDomain) CacheTime() time.Duration {
	return d.RecordTTL() + min(d.RecordTTL(), clientCacheTime)
}

func (d DNSDomain) checkTTL() error {
	least := d.Provider.LeastTTL()
	switch {
	case d.TTL == 0:
		return nil
	case (d.Provider == DNSProviderDuckDNS || least == maxRecordTTL) && d.TTL != least:
		return fmt.Errorf("ttl= cannot be chosen at %s", d.Provider)
	case d.TTL < least || d.TTL > maxRecordTTL || d.TTL%time.Second != 0:
		return fmt.Errorf("ttl= must be whole seconds from %.0fs to 1h at %s", least.Seconds(), d.Provider)
	}
	return nil
}

// DNSUpdate is the body of POST /cluster/dns.
type DNSUpdate struct {
	Add    []DNSDomain `json:",omitempty"` // each replaces the domain of its name
	Remove []string    `json:",omitempty"` // their records stay as they are
	// TakeOver lets a restored cluster change the records of the cluster that was backed up.
	TakeOver bool `json:",omitempty"`
}

// DNSStatus is the response to GET /cluster/dns.
type DNSStatus struct {
	// Domains are those in which the cluster keeps the routes' A and AAAA records.
	Domains []DNSDomainStatus
	// Names are the domain names of all routes.
	Names []string
	// Addresses has those of each host that answers for routes, by node ID. They are a guess, unless LabelPublicAddress gives them.
	Addresses map[string][]netip.Addr
	// HasTrustedProxies is set if a load balancer or a CDN may stand before the hosts.
	HasTrustedProxies bool `json:",omitempty"`
}

// DNSDomainStatus is a domain in which the cluster keeps records.
type DNSDomainStatus struct {
	DNSDomain
	// Rehearsal and Restored say why the cluster changes no record. DNSUpdate.TakeOver ends the latter.
	Rehearsal bool `json:",omitempty"`
	Restored  bool `json:",omitempty"`
	DNSReport
}

// DNSReport is what the leader knows of a domain's records. It has no Hosts until the leader has looked at them.
type DNSReport struct {
	Error string `json:",omitempty"` // why the provider cannot be read or changed
	// Changing is set while the leader is about to change records.
	Changing bool                     `json:",omitempty"`
	Hosts    []DNSHostStatus          `json:",omitempty"`
	Names    map[string]DNSNameStatus `json:",omitempty"`
	// LongTTLUntil is when resolvers have forgotten the records that had a longer TTL than the domain's.
	LongTTLUntil time.Time `json:",omitzero"`
}

// DNSHostStatus says whether a host is in a domain's records.
type DNSHostStatus struct {
	ID, Name  string
	Addresses []netip.Addr `json:",omitempty"`
	Labelled  bool         `json:",omitempty"` // the addresses are from LabelPublicAddress, and no guess
	// Unreached are those of the addresses that the other hosts cannot connect to.
	Unreached []netip.Addr `json:",omitempty"`
	LeftOut   string       `json:",omitempty"` // why it gets no records
	Pending   bool         `json:",omitempty"` // it is not known yet whether it serves
	Returning bool         `json:",omitempty"` // it is left out only for a while: it has lately failed, or is about to reboot

	// Withdrawn and Irreplaceable end a planned withdrawal: no visitor is sent to the host any more, or no other host can take over.
	Withdrawn     bool `json:",omitempty"`
	Irreplaceable bool `json:",omitempty"`
}

// DNSNameStatus describes the records of one name.
type DNSNameStatus struct {
	State  DNSNameState
	Target string `json:",omitempty"` // what DNSShared or DNSElsewhere points to
}

// DNSNameState is the state of a name's records.
type DNSNameState string

// The states of a name.
const (
	DNSKept      DNSNameState = "kept"
	DNSPending   DNSNameState = "pending"   // its first records are on their way
	DNSMissing   DNSNameState = "missing"   // it has none, and none can be created
	DNSShared    DNSNameState = "shared"    // it also has other addresses than the hosts'
	DNSElsewhere DNSNameState = "elsewhere" // it has only those, or is an alias
	DNSTooDeep   DNSNameState = "too-deep"  // it gets no records, because Cloudflare would proxy it without a certificate
)

// DNSWithdrawal is the response to PUT /cluster/dns/withdrawals/{id}.
type DNSWithdrawal struct {
	Warnings []string `json:",omitempty"` // why some visitors may still be sent to the host
}

// DNSTakeOverCommand sets DNSUpdate.TakeOver.
const DNSTakeOverCommand = "minictl cluster update --dns-take-over"

// DNSDomainFor returns the longest of the domains that covers a name.
func DNSDomainFor(domains []DNSDomainStatus, name string) (longest DNSDomainStatus, found bool) {
	for _, domain := range domains {
		if domain.Covers(name) && len(domain.Name) > len(longest.Name) {
			longest = domain
		}
	}
	return longest, longest.Name != ""
}

// IsActive reports whether the cluster may change the domain's records.
func (d DNSDomainStatus) IsActive() bool { return !d.Rehearsal && !d.Restored }

// IsPending reports whether a name's first records are on their way.
func (d DNSDomainStatus) IsPending(name string) bool {
	status, isKnown := d.Names[name]
	return d.IsActive() && d.Error == "" && (!isKnown || status.State == DNSPending)
}

// Trouble says why a name's records do not lead visitors to the hosts alone, or returns "". The text follows the name and a colon.
func (d DNSDomainStatus) Trouble(name string) string {
	status := d.Names[name]
	switch {
	case d.Rehearsal:
		return ""
	case d.Restored:
		return "this cluster was restored, and changes no records until you run `" + DNSTakeOverCommand + "`"
	case status.State == DNSElsewhere:
		return "it points to " + status.Target + ", and is left alone. Delete its records, or point it to one of the hosts"
	case status.State == DNSShared:
		return "it also points to " + status.Target + ", so it gets no further hosts. Delete that record, or name the address in " +
			"its host's label " + LabelPublicAddress
	case d.Error != "":
		return d.Error
	case status.State == DNSMissing:
		return "no host has an address for visitors. `minictl cluster status` says why"
	case status.State == DNSTooDeep:
		return "it gets no records, because Cloudflare's free certificate covers only one level below the zone, and a name that is not " +
			"proxied shows the hosts' addresses. Use a name like a-b.example.com. Or add an A record with a host's address, for this name " +
			"or a wildcard of its level: proxied if you have bought a certificate for it, or else \"DNS only\""
	}
	return ""
}

// RecordAdvice tells the operator to remove a host's records from the names that the cluster does not keep, or returns "". Without
// a leader, the cluster keeps none.
func (s DNSStatus) RecordAdvice(nodeID string, hasLeader bool) string {
	addrs, hasProxy := s.Addresses[nodeID]
	names := slices.DeleteFunc(slices.Clone(s.Names), func(name string) bool {
		domain, found := DNSDomainFor(s.Domains, name)
		return found && hasLeader && domain.IsActive() && domain.Error == ""
	})
	if !hasProxy || len(s.Addresses) < 2 || len(names) == 0 {
		return ""
	}

	const maxNamed = 3
	where := strings.Join(names[:min(len(names), maxNamed)], ", ")
	if len(names) > maxNamed {
		where += fmt.Sprintf(" and %d more", len(names)-maxNamed)
	}
	var records []string
	for _, addr := range addrs {
		records = append(records, RecordType(addr)+" "+addr.String())
	}
	advice := "if the DNS records of " + where + " lead to it, remove " + strings.Join(records, " and ")
	switch {
	case slices.ContainsFunc(addrs, netip.Addr.IsPrivate):
		return advice + " or its public addresses"
	case !slices.ContainsFunc(addrs, netip.Addr.Is6):
		return advice + " and any AAAA record of it"
	}
	return advice
}

// RecordType returns A or AAAA.
func RecordType(addr netip.Addr) string {
	if addr.Is4() {
		return "A"
	}
	return "AAAA"
}

// JoinAddresses returns addresses for a message.
func JoinAddresses(addrs []netip.Addr) string {
	texts := make([]string, len(addrs))
	for i, addr := range addrs {
		texts[i] = addr.String()
	}
	return strings.Join(texts, ", ")
}
