package firewall

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/containerd/errdefs"
	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Once the conntrack table is full (nf_conntrack_max), the kernel drops new connections from every source. Each
// container, and each client of a container, may therefore hold only as many entries as remain free. One heavy user
// gets half the table, two get a third each, and there is always room for the next.
//
// The "ct count" expression cannot enforce this. It ignores closed connections, which keep their entries for two
// minutes and make up most of a full table, and it walks its whole list for each new connection. Instead the daemon
// samples the table, and the rules reject the sources that are over quota.
//
// A rate limit covers the time between samples and while the daemon is down. An entry lives for at least ten seconds,
// so a source that stays below half the table never needs a higher rate.

// quota is the spec of the rules that share out the conntrack table.
type quota struct {
	capacity int          // nf_conntrack_max; 0 disables the rules
	spent    []netip.Addr // sources over quota, sorted
}

func (s quota) equal(o quota) bool { return s.capacity == o.capacity && slices.Equal(s.spent, o.spent) }

// sampleInterval is the time between two samples of the conntrack table.
const sampleInterval = time.Second

// sampleSize is the number of entries read per sample. It gives shares a standard deviation of at most 0.7 %.
const sampleSize = 5000

// EnforceQuotas enforces the conntrack quotas until ctx ends or an error occurs. It calls notify whenever the list of sources
// over quota changes. It returns errdefs.ErrNotImplemented if the kernel lacks the nftables features needed.
func (f *Firewall) EnforceQuotas(ctx context.Context, notify func(spent []netip.Addr)) error {
	for ctx.Err() == nil {
		used, capacity, err := conntrackUsage()
		if err != nil {
			return err
		}
		changed, err := f.updateQuota(ctx, used, capacity)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("%w: %w", err, errdefs.ErrNotImplemented)
		}
		if err != nil {
			return err
		}
		if changed {
			notify(f.OverQuota())
		}

		wait.Sleep(ctx, sampleInterval)
	}
	return nil
}

// OverQuota returns the sources whose new connections are rejected because they are over quota.
func (f *Firewall) OverQuota() []netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.spec.quota.spent
}

// conntrackUsage returns the number of conntrack entries and their limit. The limit is 0 if there is none or if
// conntrack is not loaded.
func conntrackUsage() (used, capacity int, err error) {
	for _, of := range []struct {
		key string
		n   *int
	}{{"count", &used}, {"max", &capacity}} {
		text, err := nl.Sysctl("net/netfilter/nf_conntrack_" + of.key)
		if errdefs.IsNotFound(err) {
			return 0, 0, nil // the module is loaded with the first rule
		}
		if err == nil {
			*of.n, err = strconv.Atoi(text)
		}
		if err != nil {
			return 0, 0, fmt.Errorf("count tracked connections: %w", err)
		}
	}
	return used, capacity, nil
}

// updateQuota finds the sources over quota and updates the rules. There are none until the table is half full.
func (f *Firewall) updateQuota(ctx context.Context, used, capacity int) (changed bool, err error) {
	f.mu.Lock()
	before := f.spec.quota
	c := newCensus(f.spec.sortedBridges())
	f.mu.Unlock()
	if len(c.containers) == 0 {
		return false, nil
	}

	now := quota{capacity: capacity}
	if capacity > 0 && used > capacity/2 {
		if err := nl.Connections(c.count); err != nil {
			return false, err
		}
		if now.spent, err = c.over(used, capacity-used); err != nil {
			return false, err
		}
	}

	if now.equal(before) {
		return false, nil
	}

	err = f.change(ctx, "share connections out", func(sp *spec) error { sp.quota = now; return nil })
	return err == nil && !slices.Equal(now.spent, before.spent), err
}

// census counts sampled connections by source.
type census struct {
	containers []netip.Prefix     // the bridges' subnets
	gateways   []netip.Addr       // the host's addresses on the bridges
	seen       int                // the size of the sample so far
	begun      map[netip.Addr]int // the sampled connections that each source has opened
}

func newCensus(bridges []Bridge) *census {
	c := &census{begun: map[netip.Addr]int{}}
	for _, b := range bridges {
		c.containers, c.gateways = append(c.containers, b.Subnets...), append(c.gateways, b.Gateways...)
	}
	return c
}

// count adds a connection and reports whether the sample needs more. An outside client is charged only for established
// TCP connections, since any other source address could be spoofed to lock out its owner. The kernel evicts unanswered
// entries first anyway.
func (c *census) count(b nl.Connection) (more bool) {
	inside := func(a netip.Addr) bool {
		return slices.ContainsFunc(c.containers, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	establishedTCP := b.Proto == unix.IPPROTO_TCP && b.Assured
	charged := inside(b.From) || establishedTCP && inside(b.By) // From opened the connection, and By answers it
	if charged && !slices.Contains(c.gateways, b.From) {
		c.begun[b.From]++
	}
	c.seen++
	return c.seen < sampleSize
}

// over returns the sources that are estimated to hold more entries than are free. The host itself is exempt.
func (c *census) over(used, free int) ([]netip.Addr, error) {
	var out []netip.Addr
	for a, n := range c.begun {
		if n*used/c.seen > free { // scales the count from the sample to the whole table
			out = append(out, a)
		}
	}
	if len(out) == 0 {
		return nil, nil
	}

	own, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}

	out = slices.DeleteFunc(out, func(a netip.Addr) bool {
		return slices.ContainsFunc(own, func(o net.Addr) bool { n, ok := o.(*net.IPNet); return ok && n.IP.Equal(a.AsSlice()) })
	})
	slices.SortFunc(out, netip.Addr.Compare)
	return out, nil
}

// planQuota adds the chain that checks a connection's first packet, and returns the rules that jump to it. The from
// rules cover connections from containers and belong in a nat chain, which sees only first packets. The to rules cover
// connections to containers and belong in a filter chain.
func (l *layout) planQuota(t *nftables.Table, s quota, bridges *nftables.Set) (from, to [][]expr.Any) {
	if s.capacity == 0 {
		return nil, nil
	}

	var rules [][]expr.Any
	for _, f := range families {
		spent := l.set(&nftables.Set{Table: t, Name: "spent" + f.Suffix, KeyType: f.AddrType}, addressElements(f, s.spent))
		// pace holds a rate limiter for each source. A sixteenth of the table per second adds up to a little more than
		// half the table in ten seconds, the shortest life of an entry.
		pace := l.set(&nftables.Set{
			Table:      t,
			Name:       "pace" + f.Suffix,
			KeyType:    f.AddrType,
			Dynamic:    true,
			HasTimeout: true,
			Timeout:    10 * time.Second,
			Size:       1 << 16,
		}, nil)
		rules = append(rules,
			rule(f.Match(), []expr.Any{f.Load(f.Src, reg1), in(spent)}, jump("refuse")),
			rule(f.Match(), []expr.Any{f.Load(f.Src, reg1), perElement(pace, &expr.Limit{
				Type:  expr.LimitTypePkts,
				Over:  true,
				Unit:  expr.LimitTimeSecond,
				Rate:  uint64(max(s.capacity/16, 1)),
				Burst: uint32(max(s.capacity/8, 1)),
			})}, drop()))
	}

	l.regular(t, "refuse",
		rule([]expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_TCP)}, reject(unix.NFT_REJECT_TCP_RST, 0)),
		rule(reject(unix.NFT_REJECT_ICMPX_UNREACH, unix.NFT_REJECT_ICMPX_PORT_UNREACH)))

	l.regular(t, "begin", rules...)
	return [][]expr.Any{rule(iifIn(bridges), jump("begin"))},
		[][]expr.Any{rule(unconfirmed(), []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), notIn(bridges)}, jump("begin"))}
}
