// Package directory knows the names and addresses of the services on each network, whether or not they have a replica.
// It reads them from the store. Which replicas are ready is not here but in the endpoints' records, which need no leader.
package directory

import (
	"context"
	"log/slog"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/dnsd"
)

// Service is a service as it appears on one network.
type Service struct {
	Stack string
	Names []string     // its own, then its aliases; lower case
	Addrs []netip.Addr // virtual; none with dnsrr
}

// Directory is this host's index of the services. The zero Directory is empty.
type Directory struct {
	mu       sync.Mutex
	services map[string][]Service  // by network ID
	zones    map[string]*dnsd.Zone // by network ID; built on demand
}

// Load reads the services once. It must precede the first use: rules that are written from an empty directory lack the addresses of
// services without tasks, so that connections to those hang where they should be refused.
func (d *Directory) Load(ctx context.Context, log *slog.Logger, st store.Store) {
	pairs, _, _ := st.Range(ctx, object.KeyService, false) // Follow waits for a store that is not open yet

	batch := make([]store.Event, len(pairs))
	for i, p := range pairs {
		batch[i].Pair = p
	}
	d.take(log, object.NewView(), batch)
}

// Follow keeps the directory up to date until ctx ends, and passes the networks whose services have changed to apply. At first that is
// all of them, since the last daemon may have missed a change.
func (d *Directory) Follow(ctx context.Context, log *slog.Logger, st store.Store, apply func(context.Context, []string) error) {
	changes, err := st.Watch(ctx, object.KeyService)
	if err != nil {
		return // the cluster is closed
	}

	view, loaded := object.NewView(), d.networks()
	for batch := range changes {
		if err := apply(ctx, append(d.take(log, view, batch), loaded...)); err != nil && ctx.Err() == nil {
			log.Warn("apply services' addresses", "err", err)
		}
		loaded = nil
	}
}

// take adds a batch to view, makes that the index, and returns the networks that have changed.
func (d *Directory) take(log *slog.Logger, view *object.View, batch []store.Event) (changed []string) {
	if _, err := view.Apply(batch); err != nil {
		log.Error("read services", "err", err)
	}
	return d.set(byNetwork(view.Services))
}

func (d *Directory) networks() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.services))
}

func byNetwork(services map[string]*object.Service) map[string][]Service {
	out := map[string][]Service{}
	for _, id := range slices.Sorted(maps.Keys(services)) {
		s := services[id]
		for _, n := range s.Spec.TaskTemplate.Networks {
			here := Service{Stack: s.Spec.Labels[api.LabelStack], Addrs: s.Addresses(n.Target)}
			for _, name := range append([]string{s.Spec.Name}, n.Aliases...) {
				here.Names = append(here.Names, strings.ToLower(name))
			}
			out[n.Target] = append(out[n.Target], here)
		}
	}
	return out
}

// set replaces the index, and returns the networks on which it differs.
func (d *Directory) set(services map[string][]Service) (changed []string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for id := range d.services {
		if services[id] == nil {
			changed = append(changed, id)
		}
	}
	for id, now := range services {
		if !reflect.DeepEqual(d.services[id], now) {
			changed = append(changed, id)
		}
	}

	d.services, d.zones = services, map[string]*dnsd.Zone{}
	return changed
}

// On returns the services on a network. The caller must not change them.
func (d *Directory) On(networkID string) []Service {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.services[networkID]
}
