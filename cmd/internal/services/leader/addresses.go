package leader

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// freeEvery is how often the addresses are looked for that services have left.
const freeEvery = 5 * time.Second

// Addresses are those by which all tasks of a service are reached.
type Addresses interface {
	// FreeServiceAddresses gives those back that services do not use.
	FreeServiceAddresses(ctx context.Context, uses func(networkID, serviceID string) bool) error
}

// place is a service on a network, by their IDs.
type place struct{ network, service string }

// freeAddresses gives addresses back on networks that services have left, once their last tasks there have ended: until then
// containers are led to them. An older release takes an address a moment before it writes the service down: so one is free only
// when it has been found unused twice.
func (l *Leader) freeAddresses(ctx context.Context) {
	if !l.cfg.Leads() {
		l.unused = nil
		return
	}

	before := l.unused
	l.unused = map[place]bool{}
	var used map[place]bool
	err := l.cfg.Addresses.FreeServiceAddresses(ctx, func(networkID, serviceID string) bool {
		if used == nil {
			var err error
			if used, err = l.places(ctx); err != nil {
				return true
			}
		}
		at := place{networkID, serviceID}
		if !used[at] && before[at] {
			return false
		}
		l.unused[at] = !used[at]
		return true
	})
	if err != nil && ctx.Err() == nil {
		l.log.Warn("addresses of services that have gone stay taken for now", "err", err)
	}
}

// places are where services are, and where tasks are that have not ended.
func (l *Leader) places(ctx context.Context) (map[place]bool, error) {
	services, err := object.Services(ctx, l.cfg.Store, false)
	if err != nil {
		return nil, err
	}
	tasks, err := object.Tasks(ctx, l.cfg.Store, false)
	if err != nil {
		return nil, err
	}

	used := map[place]bool{}
	for _, s := range services {
		for _, a := range s.Endpoint.VirtualIPs {
			used[place{a.NetworkID, s.ID}] = true
		}
	}
	for _, t := range slices.DeleteFunc(tasks, (*object.Task).Ended) {
		for _, a := range t.Endpoint.VirtualIPs {
			used[place{a.NetworkID, t.Service}] = true
		}
	}
	return used, nil
}
