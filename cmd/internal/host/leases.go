package host

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// leaseHost implements leases.Host.
type leaseHost struct{ h *Host }

// AtRest returns the holders of addresses that are not in the middle of a step, and the IDs of those that are.
// The holders are the containers, and the host itself on the ingress network.
func (l leaseHost) AtRest() (holders []state.Container, busy map[string]bool) {
	busy = map[string]bool{}
	if own, changing := l.h.Ingress.Holder(); changing {
		busy[own.Spec.ID] = true
	} else if len(own.Status.Endpoints) > 0 {
		holders = append(holders, own)
	}

	for _, c := range l.h.Containers.All() {
		if !c.Op.TryLock() {
			busy[c.ID] = true
			continue
		}
		holders = append(holders, c.Record())
		c.Op.Unlock()
	}
	return holders, busy
}

// KeepNetworks adds the networks that this host created in a partition to the cluster.
func (l leaseHost) KeepNetworks(ctx context.Context) error { return l.h.Networks.Global.MergeOwn(ctx) }

// Hide withdraws endpoints' records from the other hosts.
func (l leaseHost) Hide(ctx context.Context, endpoints []string) {
	l.h.Announcer.Publish(ctx, nil, endpoints)
}

// Show publishes a container's records again. It reports false if the container is in the middle of a step, which may end it.
func (l leaseHost) Show(ctx context.Context, id string) bool {
	c, err := l.h.Containers.Find(id)
	if err != nil {
		return true // removed
	}

	if !c.Op.TryLock() {
		return false
	}
	defer c.Op.Unlock()

	l.h.Announcer.Republish(ctx, c)
	return true
}
