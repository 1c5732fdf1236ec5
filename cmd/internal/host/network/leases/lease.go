package leases

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Keys of the cluster's store.
const (
	keyAddress = keyspace.AddressPrefix // <network>/<ip>
	// keyUse, followed by a network's ID, is written with every lease there.
	// A transaction that is conditional on its revision has therefore seen all leases.
	keyUse = keyspace.UsePrefix
)

// lease is the value of an address's key: who has the address. The key's existence is the lease; an address without a key is
// free.
type lease struct {
	Node      string `json:"node"`              // empty: a service has it
	Endpoint  string `json:"endpoint"`          // empty: the address is not in use
	Container string `json:"container"`         // empty too: it is in the node's reserve
	Name      string `json:"name"`              // the container's
	Service   string `json:"service,omitempty"` // by name, if the container is a replica
	Static    bool   `json:"static,omitempty"`  // a user has chosen it; without an endpoint it is requested, see Request

	Heir heir `json:"heir,omitzero"` // who gets the address next

	rev store.Revision // of the key

	// damaged says that the value cannot be read. Anybody may have the address, so it stays taken until its holder writes it anew.
	damaged bool
}

// heir is the container that is next in line for an address. It is on another host than the lease's holder, because the
// holder's host already knows its own containers' requests.
type heir struct {
	Node      string `json:"node"`
	Container string `json:"container"`
	Name      string `json:"name"`
	Service   string `json:"service,omitempty"`
}

// lease returns the heir's lease: requested, and not yet in use.
func (h heir) lease() lease {
	return lease{Node: h.Node, Container: h.Container, Name: h.Name, Service: h.Service, Static: h.Container != ""}
}

// heirAfter returns the heir of l when l replaces old: old's container if it requested the address from another host,
// or else old's heir. An heir on l's own host is dropped.
func (l lease) heirAfter(old lease) heir {
	h := old.Heir
	if old.Static && old.Node != l.Node {
		h = heir{old.Node, old.Container, old.Name, old.Service}
	}
	if h.Node == l.Node {
		return heir{}
	}
	return h
}

// reserved reports whether the address is in its node's reserve, and free there.
func (l lease) reserved() bool {
	return l.Container == "" && l.Endpoint == "" && !l.Static && !l.damaged
}

// canPassTo reports whether an address that this host holds may pass to another of its containers.
// It must be unused, and a mere request does not displace another request.
func (l lease) canPassTo(to lease) bool {
	return l.Container == to.Container || l.Endpoint == "" && (to.Endpoint != "" || l.reserved())
}

// same reports whether two leases mean the same; a container may have been renamed since.
func (l lease) same(o lease) bool {
	return l.Node == o.Node && l.Endpoint == o.Endpoint && l.Container == o.Container && l.Static == o.Static
}

// bare returns the lease without its key's revision.
func (l lease) bare() lease {
	l.rev = 0
	return l
}

// listed returns the lease as it is stored in a host's reserve list.
func (l lease) listed() lease {
	if l.reserved() {
		return lease{}
	}
	return l.bare()
}

// readLease decodes a lease. An unreadable value yields a damaged lease rather than an error, so that it blocks only
// its own address.
func readLease(p store.Pair) lease {
	l := lease{rev: p.Rev}
	if json.Unmarshal(p.Value, &l) != nil {
		return lease{rev: p.Rev, damaged: true}
	}
	return l
}

func addressKey(networkID string, a netip.Addr) string {
	return keyAddress + networkID + "/" + a.String()
}

func parseAddressKey(key string) (networkID string, a netip.Addr, err error) {
	networkID, ip, _ := strings.Cut(strings.TrimPrefix(key, keyAddress), "/")
	a, err = netip.ParseAddr(ip)
	return networkID, a, err
}

// readLeasesFromLeader returns a global network's leases as the leader has them.
func (l *Leases) readLeasesFromLeader(ctx context.Context, networkID string) (map[netip.Addr]lease, error) {
	return l.read(ctx, networkID, true)
}

// known returns a global network's leases from this host's local store, which may lag.
func (l *Leases) known(ctx context.Context, networkID string) (map[netip.Addr]lease, error) {
	return l.read(ctx, networkID, false)
}

func (l *Leases) read(ctx context.Context, networkID string, fresh bool) (map[netip.Addr]lease, error) {
	pairs, _, err := l.cfg.LocalStore.Store().Range(ctx, keyAddress+networkID+"/", fresh)
	if err != nil {
		return nil, err
	}

	out := make(map[netip.Addr]lease, len(pairs))
	for _, p := range pairs {
		if _, a, err := parseAddressKey(p.Key); err == nil {
			out[a] = readLease(p)
		}
	}
	return out, nil
}

// knownAt returns the lease of one address of a global network, as far as this host knows.
func (l *Leases) knownAt(ctx context.Context, networkID string, a netip.Addr) (lease, bool) {
	p, ok, err := store.Get(ctx, l.cfg.LocalStore.Store(), addressKey(networkID, a), false)
	if err != nil || !ok {
		return lease{}, false
	}
	h := readLease(p)
	return h, !h.damaged
}

// inReserve returns the addresses in reserve by the names of their hosts.
func inReserve(held map[netip.Addr]lease, name func(node string) string) map[string][]netip.Addr {
	out := map[string][]netip.Addr{}
	for _, a := range slices.SortedFunc(maps.Keys(held), netip.Addr.Compare) {
		if h := held[a]; h.reserved() {
			out[name(h.Node)] = append(out[name(h.Node)], a)
		}
	}
	return out
}
