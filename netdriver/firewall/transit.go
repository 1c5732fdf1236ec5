package firewall

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Containers need IP forwarding, which is one switch for the whole host. With it, a neighbour on the public link could reach
// the private network through this host. So if forwarding is on only for our sake, the rules drop transit: packets that come
// from another machine and go to another machine.
//
// A Docker, Podman or libvirt that starts later finds forwarding on, and cannot tell us that it needs it too. Packets from or to
// this host's own guests therefore pass, whoever runs them. So do connections that a rule on this host has translated.

// ForwardingRecord remembers who has turned IP forwarding on. A key is nl.Forwarding or nl.Forwarding6.
type ForwardingRecord interface {
	// AddForwarding records that minictl is about to turn it on.
	AddForwarding(key string) error
	// IsForwardingOnlyOurs reports whether minictl has turned it on, and the user has not asked for it since.
	IsForwardingOnlyOurs(key string) (bool, error)
}

// transit is the spec of the rules that drop transit.
type transit struct {
	dropsIPv4, dropsIPv6 bool
	// externalLinks are the links that are of one of the guestKinds, but lead to other machines. They are sorted.
	externalLinks []string
}

func (tr transit) isDropped() bool { return tr.dropsIPv4 || tr.dropsIPv6 }

func (tr transit) equal(o transit) bool {
	return tr.dropsIPv4 == o.dropsIPv4 && tr.dropsIPv6 == o.dropsIPv6 && slices.Equal(tr.externalLinks, o.externalLinks)
}

// guestKinds are the kinds of links that usually lead to containers or virtual machines. The rules match the kind and not the
// name, so that another program's new network works at once, and while the daemon is down.
func guestKinds() []string { return []string{"bridge", "veth", "netkit"} }

// SetForwardingRecord makes the Firewall drop transit where the record says so. Call it before any other method.
func (f *Firewall) SetForwardingRecord(record ForwardingRecord) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.forwardingRecord = record
}

// EnableForwarding turns on the host's IP forwarding for one family, unless it is on. The rules against transit are in force first.
func (f *Firewall) EnableForwarding(ctx context.Context, ipv6 bool) error {
	key := nl.Forwarding
	if ipv6 {
		key = nl.Forwarding6
	}
	if value, err := nl.Sysctl(key); err != nil || value != "0" {
		return err
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if f.forwardingRecord != nil {
		if err := f.forwardingRecord.AddForwarding(key); err != nil {
			return err
		}
		if err := f.updateTransit(ctx); err != nil {
			return err
		}
		// Hold protects an earlier daemon's rules. After a reboot there are none, and ours must not wait for Sync.
		if f.held && (f.wroteWhileHeld || !f.kernel.present()) {
			if err := f.kernel.apply(plan(f.spec)); err != nil {
				return err
			}
			f.wroteWhileHeld = true
		}
	}

	if ipv6 {
		return nl.ForwardIPv6()
	}
	return nl.SetSysctl(key, "1")
}

// UpdateTransit adapts the rules against transit to the record and to the host's links.
func (f *Firewall) UpdateTransit(ctx context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.forwardingRecord == nil {
		return nil
	}
	return f.updateTransit(ctx)
}

// updateTransit implements UpdateTransit. Callers hold mu.
func (f *Firewall) updateTransit(ctx context.Context) (err error) {
	next := f.spec.clone()
	if next.transit, err = observeTransit(f.forwardingRecord); err != nil {
		return fmt.Errorf("find out what this host may forward: %w", err)
	}
	if next.transit.equal(f.spec.transit) {
		return nil
	}

	if !f.held {
		if err := f.write(ctx, next); err != nil {
			return fmt.Errorf("restrict forwarding: %w", err)
		}
	}
	f.spec = next
	return nil
}

func observeTransit(record ForwardingRecord) (tr transit, err error) {
	if tr.dropsIPv4, err = record.IsForwardingOnlyOurs(nl.Forwarding); err != nil {
		return tr, err
	}
	if tr.dropsIPv6, err = record.IsForwardingOnlyOurs(nl.Forwarding6); err != nil || !tr.isDropped() {
		return tr, err
	}

	uplinkNames, err := uplinks()
	if err != nil {
		return tr, err
	}
	links, err := nl.LinksHere()
	tr.externalLinks = externalLinks(links, uplinkNames[:])
	return tr, err
}

// externalLinks returns the links of the guestKinds that lead to other machines: those with a default route, the network cards
// of a host that is itself a container, and bridges with a network card among their ports.
func externalLinks(links []nl.Link, uplinkNames []string) (names []string) {
	isCard := func(l nl.Link) bool {
		if l.Kind == "veth" {
			return strings.HasPrefix(l.Name, "eth")
		}
		return slices.Contains([]string{"", "device", "bond", "team", "vlan"}, l.Kind)
	}

	hasCard := map[int]bool{} // by the index of a bridge
	for _, l := range links {
		if isCard(l) {
			hasCard[l.Master] = true
		}
	}

	for _, l := range links {
		isExternal := slices.Contains(uplinkNames, l.Name) || isCard(l) || hasCard[l.Index]
		if isExternal && slices.Contains(guestKinds(), l.Kind) {
			names = append(names, l.Name)
		}
	}
	slices.Sort(names)
	return names
}

// The keys of meta iifkind and oifkind, which Linux has since 5.1 (linux/netfilter/nf_tables.h).
const (
	metaKeyIIFKIND expr.MetaKey = 26
	metaKeyOIFKIND expr.MetaKey = 27
)

// planTransit adds the rules against transit. They come last in the chain forward, so established connections never meet them.
func (l *layout) planTransit(t *nftables.Table, sp spec) {
	var names, pairs []nftables.SetElement
	for _, name := range sp.transit.externalLinks {
		if _, isOurs := sp.bridges[name]; !isOurs { // the user may have put a network on such a bridge
			names = append(names, nftables.SetElement{Key: ifname(name)})
			pairs = append(pairs, nftables.SetElement{Key: slices.Repeat(ifname(name), 2)})
		}
	}
	pair := nftables.MustConcatSetType(nftables.TypeIFName, nftables.TypeIFName)
	external := l.set(&nftables.Set{Table: t, Name: "external", KeyType: nftables.TypeIFName, KeyByteOrder: binaryutil.NativeEndian}, names)
	withinExternal := l.set(&nftables.Set{Table: t, Name: "within_external", KeyType: pair, Concatenation: true}, pairs)

	isKind := func(key expr.MetaKey, kind string) []expr.Any {
		return []expr.Any{meta(key, reg1), equals(ifname(kind)...)}
	}
	var rules [][]expr.Any
	for _, kind := range guestKinds() {
		rules = append(rules,
			rule(isKind(metaKeyIIFKIND, kind), []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), notIn(external)}, accept()),
			rule(isKind(metaKeyOIFKIND, kind), []expr.Any{meta(expr.MetaKeyOIFNAME, reg1), notIn(external)}, accept()))
	}
	rules = append(rules,
		// With br_netfilter, the frames between a bridge's ports come here too.
		rule(isKind(metaKeyIIFKIND, "bridge"), pairIn(withinExternal), accept()),
		rule(ctDNAT(), accept()))

	var jumps [][]expr.Any
	for i, isDropped := range []bool{sp.transit.dropsIPv4, sp.transit.dropsIPv6} {
		if !isDropped {
			continue
		}
		f := families[i]
		recent := l.recentSet(t, recentTransit+f.Suffix, pair)
		recent.Concatenation = true
		rules = append(rules, rule(f.Match(), []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), meta(expr.MetaKeyOIFNAME, reg1+1), addTo(recent)}))
		jumps = append(jumps, rule(f.Match(), jump("transit")))
	}

	l.regular(t, "transit", append(rules, dropFor(dropTransit))...)
	l.forward(t, jumps...)
}

// recentTransit, with a family's suffix, names the set of the interfaces between which transit was dropped.
const recentTransit = "recent_transit"

// Transit is a way through this host on which packets were dropped.
type Transit struct {
	From, To string // interfaces
	IPv6     bool
}

// DroppedTransit returns the ways on which transit was dropped in the last minutes, sorted.
func (f *Firewall) DroppedTransit() ([]Transit, error) {
	var dropped []Transit
	for _, family := range families {
		elements, err := f.recentElements(recentTransit + family.Suffix)
		if err != nil {
			return nil, err
		}
		for _, e := range elements {
			from, to := e.Key[:len(e.Key)/2], e.Key[len(e.Key)/2:]
			dropped = append(dropped, Transit{From: unix.ByteSliceToString(from), To: unix.ByteSliceToString(to), IPv6: family.AddrLen == 16})
		}
	}
	return dropped, nil
}
