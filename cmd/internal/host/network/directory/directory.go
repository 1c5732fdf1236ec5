// Package directory indexes the names and addresses of the services on each network, including services without a
// replica. It reads them from the store. The readiness of replicas is in the endpoint records instead, which need no
// leader.
package directory

import (
	"context"
	"log/slog"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/services/naming"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/dnsd"
	"github.com/minictl/minictl/netdriver"
)

// Directory is this host's index of the services. The zero Directory is empty.
type Directory struct {
	mu       sync.Mutex
	records  map[string]*object.Service // by ID
	services map[string][]Service       // by network ID
	names    naming.Table
	hubs     map[string]api.Hubs    // by network ID
	zones    map[zoneKey]*dnsd.Zone // built on demand
}

// Load reads the services once, and must precede the first use. Balancing rules written from an empty directory would
// lack the services without tasks, so connections to these services would hang instead of being refused.
func (d *Directory) Load(ctx context.Context, log *slog.Logger, st store.Store) {
	pairs, _, _ := st.Range(ctx, object.KeyService, false) // Follow waits for a store that is not open yet

	batch := make([]store.Event, len(pairs))
	for i, p := range pairs {
		batch[i].Pair = p
	}
	d.applyBatch(ctx, log, st, object.NewView(), batch)
}

// Follow keeps the directory up to date until ctx ends, and passes the networks whose services have changed to apply. At first that is
// all of them, since the last daemon may have missed a change.
func (d *Directory) Follow(ctx context.Context, log *slog.Logger, st store.Store, apply func(context.Context, []string) error) {
	changes, err := store.Prefixes{object.KeyService, object.KeyKeptAddress}.Watch(ctx, st)
	if err != nil {
		return // the cluster is closed
	}

	view, loaded := object.NewView(), d.networks()
	for batch := range changes {
		if err := apply(ctx, append(d.applyBatch(ctx, log, st, view, batch), loaded...)); err != nil && ctx.Err() == nil {
			log.Warn("apply services' addresses", "err", err)
		}
		loaded = nil
	}
}

// applyBatch applies store events to view, rebuilds the index from view, and returns the networks that have changed.
func (d *Directory) applyBatch(ctx context.Context, log *slog.Logger, st store.Store, view *object.View, batch []store.Event) (changed []string) {
	if _, err := view.Apply(batch); err != nil {
		log.Error("read services", "err", err)
	}

	services := map[string][]Service{}
	networks := map[string]network{}
	for _, id := range slices.Sorted(maps.Keys(view.Services)) {
		s := view.Services[id]
		for _, attachment := range s.Spec.TaskTemplate.Networks {
			target := attachment.Target
			if _, known := networks[target]; !known && s.Rules().OwnNames {
				networks[target] = readNetwork(ctx, st, target)
			}
			services[target] = append(services[target], newService(s, attachment, networks[target]))
		}
	}
	d.setRecords(maps.Clone(view.Services))
	return d.set(services)
}

// network holds the data needed to find the fixed and kept addresses of deployed services on a network.
type network struct {
	name string // empty unless it is an overlay
	kept []object.KeptAddress
}

// readNetwork reads an overlay network from this host's copy of the store. Other networks yield the zero value.
func readNetwork(ctx context.Context, st store.Store, id string) network {
	var n catalog.Network
	if _, err := store.GetJSON(ctx, st, catalog.KeyNetwork+id, store.ReadLocal, &n); err != nil || n.Driver != netdriver.TypeOverlay {
		return network{}
	}

	kept, _ := object.KeptAddresses(ctx, st, object.KeptAddressesOn(n.Name), store.ReadLocal)
	return network{name: n.Name, kept: slices.DeleteFunc(kept, func(k object.KeptAddress) bool { return k.NetworkID != id })}
}

func (d *Directory) networks() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.services))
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

	d.services, d.zones = services, map[zoneKey]*dnsd.Zone{}
	return changed
}

func (d *Directory) setRecords(records map[string]*object.Service) {
	names := naming.NewTable(slices.Collect(maps.Values(records)))

	d.mu.Lock()
	defer d.mu.Unlock()
	d.records, d.names = records, names
}

// Record returns the service with that ID, or nil. The caller must not change it.
func (d *Directory) Record(serviceID string) *object.Service {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.records[serviceID]
}

// On returns the services on a network. The caller must not change them.
func (d *Directory) On(networkID string) []Service {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.services[networkID]
}

// Find returns a service on a network by its ID, or the zero Service.
func (d *Directory) Find(networkID, serviceID string) Service {
	services := d.On(networkID)
	if i, found := slices.BinarySearchFunc(services, serviceID, func(s Service, id string) int { return strings.Compare(s.ID, id) }); found {
		return services[i]
	}
	return Service{}
}
