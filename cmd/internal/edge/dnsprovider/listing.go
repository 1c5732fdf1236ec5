package dnsprovider

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// listing is a whole zone as a provider's API lists it, by name.
type listing map[string][]listedRecord

type listedRecord struct {
	kind, value string
	ttl         time.Duration

	id        string // only at Cloudflare and DigitalOcean
	isProxied bool   // only at Cloudflare
}

// addr returns the address of an A or AAAA record, and otherwise the zero Addr.
func (r listedRecord) addr() netip.Addr {
	if r.kind != "A" && r.kind != "AAAA" {
		return netip.Addr{}
	}
	addr, _ := netip.ParseAddr(r.value)
	return addr
}

func (l listing) add(name string, record listedRecord) {
	name = trimDot(name)
	l[name] = append(l[name], record)
}

// addRelative adds a record whose name and target may be relative to the zone.
func (l listing) addRelative(zone string, rr libdns.RR) {
	if rr.Type == "CNAME" || rr.Type == "ALIAS" {
		rr.Data = libdns.AbsoluteName(rr.Data, zone+".")
	}
	l.add(libdns.AbsoluteName(rr.Name, zone+"."), listedRecord{kind: rr.Type, value: rr.Data, ttl: rr.TTL})
}

// lookUp returns what the zone's name servers answer for each of the names.
func (l listing) lookUp(zone string, names []string) map[string]Addresses {
	found := map[string]Addresses{}
	for _, name := range names {
		owner := l.ownerOf(zone, name)
		addresses := Addresses{Alias: l.delegationOf(zone, name)}
		for _, record := range l[owner] {
			switch {
			case record.kind == "CNAME" || record.kind == "ALIAS":
				addresses.Alias = trimDot(record.value)
			case record.addr().IsValid():
				addresses.Addrs = append(addresses.Addrs, record.addr())
				addresses.TTL = max(addresses.TTL, record.ttl)
				addresses.records = append(addresses.records, record)
			}
		}
		slices.SortFunc(addresses.Addrs, netip.Addr.Compare)
		addresses.Addrs = slices.Compact(addresses.Addrs) // a provider with single records may hold one twice
		if owner != name {
			addresses.Inherited = true
			addresses.Wildcard = owner
		}

		// Cloudflare proxies all of a name's records if it proxies one. Resolvers then get Cloudflare's addresses.
		addresses.Proxied = slices.ContainsFunc(addresses.records, func(r listedRecord) bool { return r.isProxied })
		if addresses.Proxied {
			addresses.TTL = 0
		}
		found[name] = addresses
	}
	return found
}

// ownerOf returns the name whose records answer for a name: that name itself, or the nearest wildcard above it.
func (l listing) ownerOf(zone, name string) string {
	for below := name; below != zone && len(l[below]) == 0 && strings.Contains(below, "."); {
		_, parent, _ := strings.Cut(below, ".")
		if len(l["*."+parent]) > 0 {
			return "*." + parent
		}
		below = parent
	}
	return name
}

// delegationOf describes the name server to which the zone has passed a name on, or returns "".
func (l listing) delegationOf(zone, name string) string {
	for ; name != zone && strings.Contains(name, "."); _, name, _ = strings.Cut(name, ".") {
		if i := slices.IndexFunc(l[name], func(r listedRecord) bool { return r.kind == "NS" }); i >= 0 {
			return describeDelegation(l[name][i].value)
		}
	}
	return ""
}

func describeDelegation(server string) string { return "the name server " + trimDot(server) }
