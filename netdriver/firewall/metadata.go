package firewall

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// A cloud's metadata service hands the machine's credentials and user data to whoever asks from the machine's address. Masquerading
// gives containers that address, so one application that fetches URLs for its visitors would give them away. The rules refuse
// containers there, except for DNS, which several clouds serve at the same address. They refuse rather than drop, because the
// clouds' SDKs try the address at their start, and would wait for it.

// CloudMetadataAddresses returns the addresses of the known clouds' metadata services.
func CloudMetadataAddresses() []netip.Addr {
	var addrs []netip.Addr
	for _, text := range []string{
		"169.254.169.254",    // most clouds
		"fd00:ec2::254",      // AWS
		"fd20:ce::254",       // Google
		"168.63.129.16",      // Azure's WireServer
		"fd00:c1::a9fe:a9fe", // Oracle
		"fd00:a9fe:a9fe::1",  // Akamai
		"169.254.42.42",      // Scaleway
		"fd00:42::42",        // Scaleway
		"100.100.100.200",    // Alibaba
		"fd00:100::100:200",  // Alibaba
		"169.254.0.23",       // Tencent
	} {
		addrs = append(addrs, netip.MustParseAddr(text))
	}
	return addrs
}

// MetadataAccess says whether an endpoint may reach the metadata addresses. Without one, endpoints on our bridges are refused,
// and all other sources pass, because they may be another program's.
type MetadataAccess struct {
	Sources   []netip.Addr // the endpoint's addresses
	IsAllowed bool
}

func (a MetadataAccess) equal(o MetadataAccess) bool {
	return a.IsAllowed == o.IsAllowed && slices.Equal(a.Sources, o.Sources)
}

// metadata is the spec of the rules that keep containers from the metadata addresses.
type metadata struct {
	addresses []netip.Addr
	access    map[string]MetadataAccess // by endpoint ID; spec.clone does not copy it
}

func (m metadata) equal(o metadata) bool {
	return slices.Equal(m.addresses, o.addresses) && maps.EqualFunc(m.access, o.access, MetadataAccess.equal)
}

// sources returns the addresses of the endpoints that are allowed, or of those that are refused.
func (m metadata) sources(isAllowed bool) (sources []netip.Addr) {
	for _, a := range m.access {
		if a.IsAllowed == isAllowed {
			sources = append(sources, a.Sources...)
		}
	}
	return sources
}

// guardsMetadata reports whether there are both metadata addresses and containers to keep from them.
func (sp spec) guardsMetadata() bool {
	return len(sp.metadata.addresses) > 0 && (len(sp.bridges) > 0 || len(sp.metadata.access) > 0)
}

// SetMetadataAddresses sets the addresses at which containers are refused. Call it before Sync.
func (f *Firewall) SetMetadataAddresses(addresses []netip.Addr) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.spec.metadata.addresses = sortedAddrs(addresses)
}

// SetMetadataAccess replaces an endpoint's MetadataAccess. The zero value removes it, which must come before its addresses are freed.
func (f *Firewall) SetMetadataAccess(ctx context.Context, endpointID string, access MetadataAccess) error {
	access.Sources = sortedAddrs(access.Sources)

	f.mu.Lock()
	isUnchanged := f.spec.metadata.access[endpointID].equal(access)
	f.mu.Unlock()
	if isUnchanged { // as for most containers, whose starts and stops thus cost nothing
		return nil
	}

	return f.change(ctx, "set the access of endpoint "+endpointID+" to the cloud's metadata", func(sp *spec) error {
		next := map[string]MetadataAccess{}
		maps.Copy(next, sp.metadata.access)
		next[endpointID] = access
		if len(access.Sources) == 0 {
			delete(next, endpointID)
		}
		sp.metadata.access = next
		return nil
	})
}

// planMetadata adds the rules for the metadata addresses. They follow the bridges' rules in the chain forward. So established
// connections never meet them, and a container that stands in for the service at such an address is reached.
func (l *layout) planMetadata(t *nftables.Table, m metadata, bridges *nftables.Set) {
	isProtocol := func(proto byte) []expr.Any { return []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(proto)} }
	toDNS := []expr.Any{loadPort(reg1), equals(bePort(dnsPort)...)}
	decide := [][]expr.Any{
		rule(isProtocol(unix.IPPROTO_UDP), toDNS, verdict(expr.VerdictReturn)),
		rule(isProtocol(unix.IPPROTO_TCP), toDNS, verdict(expr.VerdictReturn)),
	}

	var jumps, refuse [][]expr.Any
	for _, f := range families {
		set := func(name string, addrs []netip.Addr) *nftables.Set {
			return l.set(&nftables.Set{Table: t, Name: name + f.Suffix, KeyType: f.AddrType}, addressElements(f, addrs))
		}
		addresses := set("metadata", m.addresses)
		allowed, refused := set("metadata_allowed", m.sources(true)), set("metadata_refused", m.sources(false))
		recent := l.recentSet(t, recentMetadata+f.Suffix, f.AddrType)

		jumps = append(jumps, rule(f.Match(), []expr.Any{f.Load(f.Dst, reg1), in(addresses)}, jump("to_metadata")))
		decide = append(decide,
			rule(f.Match(), []expr.Any{f.Load(f.Src, reg1), in(allowed)}, verdict(expr.VerdictReturn)),
			rule(f.Match(), []expr.Any{f.Load(f.Src, reg1), in(refused)}, jump("refuse_metadata")))
		refuse = append(refuse, rule(f.Match(), []expr.Any{f.Load(f.Src, reg1), addTo(recent)}))
	}

	if bridges != nil {
		decide = append(decide, rule(iifIn(bridges), jump("refuse_metadata")))
	} else {
		l.forward(t, rule(established(), accept())) // otherwise one of the bridges' rules
	}
	refuse = append(refuse,
		[]expr.Any{nft.Count(string(dropMetadata))},
		rule(isProtocol(unix.IPPROTO_TCP), reject(unix.NFT_REJECT_TCP_RST, 0)),
		rule(reject(unix.NFT_REJECT_ICMPX_UNREACH, unix.NFT_REJECT_ICMPX_PORT_UNREACH)))

	l.regular(t, "refuse_metadata", refuse...)
	l.regular(t, "to_metadata", decide...)
	l.forward(t, jumps...)
}

// recentMetadata, with a family's suffix, names the set of the sources that were refused.
const recentMetadata = "recent_metadata"

// RefusedAtMetadata returns the sources that were refused in the last minutes, each with the time since its last packet.
func (f *Firewall) RefusedAtMetadata() (map[netip.Addr]time.Duration, error) {
	ages := map[netip.Addr]time.Duration{}
	for _, family := range families {
		elements, err := f.recentElements(recentMetadata + family.Suffix)
		if err != nil {
			return nil, err
		}
		for _, e := range elements {
			if source, ok := netip.AddrFromSlice(e.Key); ok {
				ages[source] = recentFor - e.Expires
			}
		}
	}
	return ages, nil
}
