package records

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// caches follows changes from the provider to the visitors: first to all name servers, and then through the resolvers' caches.
// It is not safe for concurrent use.
type caches struct {
	provider Provider
	domain   *object.DNSDomain

	lastChanged string                     // the name of the last change, which the name servers get after all others
	arrivals    map[string]*background     // the waits for the first records of names
	expiries    map[netip.Addr]*background // the waits for addresses to be forgotten
	removals    map[netip.Addr]time.Time   // when each address was last removed from any name
	running     sync.WaitGroup
}

// background is a wait in another goroutine.
type background struct {
	cancel context.CancelFunc
	isDone atomic.Bool
}

func (c *caches) start(ctx context.Context, await func(context.Context)) *background {
	ctx, cancel := context.WithCancel(ctx)
	b := &background{cancel: cancel}
	c.running.Go(func() {
		defer cancel()
		await(ctx)
		b.isDone.Store(ctx.Err() == nil)
	})
	return b
}

// awaitNameServers ends after the domain's time limit even without success, since this host may be unable to ask the servers.
func (c *caches) awaitNameServers(ctx context.Context, name string, accept func([]netip.Addr) bool) {
	_ = c.provider.AwaitAddresses(ctx, c.domain.DNSDomain, c.domain.Zone, name, accept)
}

// noteChange tells of a change that the provider has accepted.
func (c *caches) noteChange(ctx context.Context, change dnsprovider.Change) {
	c.lastChanged = change.Name
	if c.removals == nil {
		c.removals = map[netip.Addr]time.Time{}
	}
	maps.DeleteFunc(c.removals, func(addr netip.Addr, _ time.Time) bool { return !c.isLatelyRemoved(addr) })
	for _, addr := range without(change.Found.Addrs, change.Wanted) {
		c.removals[addr] = time.Now()
	}

	if len(change.Found.Addrs) > 0 || c.isArriving(change.Name) {
		return
	}

	if c.arrivals == nil {
		c.arrivals = map[string]*background{}
	}
	c.arrivals[change.Name] = c.start(ctx, func(ctx context.Context) {
		// Cloudflare answers for a proxied name with addresses of its own.
		c.awaitNameServers(ctx, change.Name, func(addrs []netip.Addr) bool { return len(addrs) > 0 })
	})
}

// isLatelyRemoved reports whether visitors may have cached an address for a name that has lost it, although other names keep it.
func (c *caches) isLatelyRemoved(addr netip.Addr) bool {
	removed, wasRemoved := c.removals[addr]
	return wasRemoved && time.Since(removed) < c.domain.CacheTime()
}

// isArriving reports whether some name servers lack a name's first records. A resolver that asks now would remember that for long.
func (c *caches) isArriving(name string) bool {
	if arrival := c.arrivals[name]; arrival != nil && arrival.isDone.Load() {
		delete(c.arrivals, name)
	}
	return c.arrivals[name] != nil
}

// expired takes all addresses that have been removed from the names, and returns those that no visitor can have cached any more.
func (c *caches) expired(ctx context.Context, removed []netip.Addr, names []string) (addrs []netip.Addr) {
	for addr, expiry := range c.expiries {
		if !slices.Contains(removed, addr) {
			expiry.cancel()
			delete(c.expiries, addr)
		}
	}

	for _, addr := range removed {
		if c.expiries[addr] == nil {
			c.startExpiry(ctx, addr, names)
		}
		if c.expiries[addr].isDone.Load() {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func (c *caches) startExpiry(ctx context.Context, addr netip.Addr, names []string) {
	name := c.lastChanged
	if name == "" && len(names) > 0 { // an earlier leader has made the change
		name = names[len(names)-1]
	}

	if c.expiries == nil {
		c.expiries = map[netip.Addr]*background{}
	}
	c.expiries[addr] = c.start(ctx, func(ctx context.Context) {
		if name != "" {
			c.awaitNameServers(ctx, name, func(addrs []netip.Addr) bool { return !slices.Contains(addrs, addr) })
		}
		wait.Sleep(ctx, c.domain.CacheTime())
	})
}

// close ends all waits.
func (c *caches) close() {
	for _, b := range slices.Concat(slices.Collect(maps.Values(c.arrivals)), slices.Collect(maps.Values(c.expiries))) {
		b.cancel()
	}
	c.running.Wait()
}
