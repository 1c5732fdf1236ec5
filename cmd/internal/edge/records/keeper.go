package records

import (
	"context"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/dnsprovider"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// tick is how often the loops look at what they know. Only a change makes them call a provider or write to the store.
const tick = 500 * time.Millisecond

// Keeper keeps the records while this host is the leader.
type Keeper struct {
	Log     *slog.Logger
	Store   store.Store
	Secrets Opener
	Peers   rpc.Sender
	// Members returns the cluster's hosts.
	Members  func() []node.Member
	Provider Provider
}

// Provider is the part of dnsprovider.Client that the keeper uses.
type Provider interface {
	OpenZone(domain api.DNSDomain, zone string, secret []byte) (dnsprovider.Zone, error)
	AwaitAddresses(ctx context.Context, domain api.DNSDomain, zone, name string, accept func([]netip.Addr) bool) error
}

// Run keeps the records until ctx ends. It is a leadership.Loop.
func (k *Keeper) Run(ctx context.Context) error {
	changes, err := k.Store.Watch(ctx, object.KeyDNSDomain)
	if err != nil {
		return err
	}
	<-changes // the first batch holds all existing values

	for ctx.Err() == nil {
		if err := k.keepUntil(ctx, changes); err != nil {
			return err
		}
	}
	return nil
}

// keepUntil keeps the records of the present domains, until those change.
func (k *Keeper) keepUntil(ctx context.Context, changes <-chan []store.Event) error {
	domains, err := object.DNSDomains(ctx, k.Store, store.ReadLocal)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	loops, ctx := errgroup.WithContext(ctx)
	if len(domains) > 0 {
		loops.Go(func() error { return k.keep(ctx, domains) })
	}

	var closed error
	select {
	case _, isOpen := <-changes:
		if !isOpen {
			closed = store.ErrClosed
		}
	case <-ctx.Done():
		return loops.Wait()
	}
	cancel()
	_ = loops.Wait() // the loops have been interrupted
	return closed
}

// keep runs the monitor and a loop for each domain, and gives them the routes' names.
func (k *Keeper) keep(ctx context.Context, domains []*object.DNSDomain) error {
	loops, ctx := errgroup.WithContext(ctx)
	services, err := k.Store.Watch(ctx, object.KeyService)
	if err != nil {
		return err
	}

	m := &monitor{Keeper: k}
	readNames := func() error {
		names, err := routeNames(ctx, k.Store)
		if err == nil {
			m.names.Store(&names)
		}
		return err
	}
	if err := readNames(); err != nil {
		return err
	}

	loops.Go(func() error {
		for range services {
			if err := readNames(); err != nil {
				return err
			}
			wait.Sleep(ctx, tick) // a deploy writes many services
		}
		return ctx.Err()
	})
	loops.Go(func() error { return m.run(ctx) })
	for _, domain := range domains {
		d := &domainKeeper{monitor: m, domain: domain, allDomains: domains}
		loops.Go(func() error { return d.run(ctx) })
	}
	return loops.Wait()
}
