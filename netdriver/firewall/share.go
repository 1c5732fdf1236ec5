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

	"github.com/containerd/errdefs"
	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// A host tracks so many connections (nf_conntrack_max), and past that drops what begins a new one, whoever sends it. So each
// container, and each client of theirs, may have begun as many as are left for all others: one alone gets a half, two get a
// third each, and whatever they do, there is room for who comes next.
//
// nftables' own limit, "ct count", does not hold that. It leaves out the connections that are closed and keep their place for two
// minutes, of which a full table is mostly made; and for each new one it walks the list of all that it counts. So the daemon looks
// who has begun how many, and the rules refuse those who have spent their share. Until it looks again, and while no daemon is there,
// the rules keep each to a pace that nobody needs who stays below a half: a connection has its place for ten seconds at least.

// share is the wish for the rules that keep connections for all.
type share struct {
	places int          // connections that the host tracks at most; 0: nobody is kept from any
	spent  []netip.Addr // who begins no more for now, in order
}

func (s share) equal(o share) bool { return s.places == o.places && slices.Equal(s.spent, o.spent) }

// lookEvery is the time between two looks at the host's connections.
const lookEvery = time.Second

// sample is how many connections are looked at, which tells shares to a hundredth (the standard deviation is 0.7).
const sample = 5000

// Share keeps connections for all until ctx ends or something fails, and tells who has spent their share when that has changed. The
// error is of the class ErrNotImplemented if this kernel's packet filter lacks what the rules need.
func (f *Firewall) Share(ctx context.Context, tell func(spent []netip.Addr)) error {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()

	for ctx.Err() == nil {
		used, places, err := tracked()
		if err != nil {
			return err
		}
		changed, err := f.look(ctx, used, places)
		if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) {
			return fmt.Errorf("%w: %w", err, errdefs.ErrNotImplemented)
		}
		if err != nil {
			return err
		}
		if changed {
			tell(f.Spent())
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
	return nil
}

// Spent are the addresses that begin no more connections for now.
func (f *Firewall) Spent() []netip.Addr {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.wish.share.spent
}

// tracked is how many connections the host tracks, and how many it can; 0 where it tracks none yet, or any number.
func tracked() (used, places int, err error) {
	for _, of := range []struct {
		key string
		n   *int
	}{{"count", &used}, {"max", &places}} {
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
	return used, places, nil
}

// look finds out who has spent their share, and has the rules know. Below a half of all nobody can have.
func (f *Firewall) look(ctx context.Context, used, places int) (changed bool, err error) {
	f.mu.Lock()
	before := f.wish.share
	c := newCensus(f.wish.sortedBridges())
	f.mu.Unlock()
	if len(c.containers) == 0 {
		return false, nil
	}

	now := share{places: places}
	if places > 0 && used > places/2 {
		if err := nl.Connections(c.count); err != nil {
			return false, err
		}
		if now.spent, err = c.over(used, places-used); err != nil {
			return false, err
		}
	}

	if now.equal(before) {
		return false, nil
	}

	err = f.change(ctx, "share connections out", func(w *wish) error { w.share = now; return nil })
	return err == nil && !slices.Equal(now.spent, before.spent), err
}

// census counts who has begun the host's connections.
type census struct {
	containers []netip.Prefix
	gateways   []netip.Addr
	seen       int
	begun      map[netip.Addr]int
}

func newCensus(bridges []Bridge) *census {
	c := &census{begun: map[netip.Addr]int{}}
	for _, b := range bridges {
		c.containers, c.gateways = append(c.containers, b.Subnets...), append(c.gateways, b.Gateways...)
	}
	return c
}

// count takes one connection, and tells whether it wants more. A client counts by TCP that both ends have agreed on: any other
// address may be made up, to have somebody else refused. Connections that nobody has answered are the first that the kernel drops.
func (c *census) count(b nl.Begun) (more bool) {
	inside := func(a netip.Addr) bool {
		return slices.ContainsFunc(c.containers, func(p netip.Prefix) bool { return p.Contains(a) })
	}
	if !slices.Contains(c.gateways, b.From) && (inside(b.From) || b.Proto == unix.IPPROTO_TCP && b.Assured && inside(b.By)) {
		c.begun[b.From]++
	}
	c.seen++
	return c.seen < sample
}

// over are those who have begun more of the used connections than there are free. The host itself has no share.
func (c *census) over(used, free int) ([]netip.Addr, error) {
	var out []netip.Addr
	for a, n := range c.begun {
		if n*used/c.seen > free {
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

// planShare makes the chain that judges a connection's first packet. It gives the rules that lead there: from a chain of type nat,
// which no other packet passes, what containers begin, and from one that all pass what others begin with them.
func (l *layout) planShare(t *nftables.Table, s share, bridges *nftables.Set) (from, to [][]expr.Any) {
	if s.places == 0 {
		return nil, nil
	}

	var rules [][]expr.Any
	for _, f := range families {
		spent := l.set(&nftables.Set{Table: t, Name: "spent" + f.suffix, KeyType: f.typ}, addressElements(f, s.spent))
		pace := l.set(&nftables.Set{Table: t, Name: "pace" + f.suffix, KeyType: f.typ, Dynamic: true, HasTimeout: true, Timeout: 10 * time.Second, Size: 1 << 16}, nil)
		rules = append(rules,
			rule(f.only(), []expr.Any{f.load(f.src, reg1), in(spent)}, jump("refuse")),
			rule(f.only(), []expr.Any{f.load(f.src, reg1), perElement(pace, &expr.Limit{
				Type: expr.LimitTypePkts, Over: true, Unit: expr.LimitTimeSecond, Rate: uint64(max(s.places/16, 1)), Burst: uint32(max(s.places/8, 1)),
			})}, drop()))
	}

	l.regular(t, "refuse",
		rule([]expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_TCP)}, reject(unix.NFT_REJECT_TCP_RST, 0)),
		rule(reject(unix.NFT_REJECT_ICMPX_UNREACH, unix.NFT_REJECT_ICMPX_PORT_UNREACH)))

	l.regular(t, "begin", rules...)
	return [][]expr.Any{rule(iifIn(bridges), jump("begin"))},
		[][]expr.Any{rule(unconfirmed(), []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), notIn(bridges)}, jump("begin"))}
}
