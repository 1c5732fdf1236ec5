package leader

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// freeEvery is how often unused virtual IPs are collected.
const freeEvery = 5 * time.Second

// Addresses manages the virtual IPs of services, and the fixed addresses of their replicas.
type Addresses interface {
	// FreeServiceAddresses releases the addresses for which uses returns false.
	FreeServiceAddresses(ctx context.Context, uses func(networkID, serviceID string) bool) error
	// Reassign gives a task its fixed addresses if a host that is down holds them for an earlier container.
	Reassign(ctx context.Context, t *object.Task, earlier func(container, name string) bool) error
}

// reassign gives the tasks that a plan starts their fixed addresses. Only a manager may take one from another host.
func (l *orchestrator) reassign(ctx context.Context, tasks []*object.Task) (err error) {
	for _, t := range tasks {
		was := l.view.Tasks[t.ID]
		if was == nil || !was.Gated || t.Gated || len(t.Options.Addresses) == 0 {
			continue
		}

		// Its task may have left the history, and the service may have had another name.
		earlier := func(container, name string) bool {
			for _, o := range l.view.Tasks {
				if o.Status.Container == container && container != "" {
					return o.Name == t.Name || !o.Wanted()
				}
			}
			return object.TaskOf(name) != "" || t.Called(name)
		}
		err = errors.Join(err, l.cfg.Addresses.Reassign(ctx, t, earlier))
	}
	return err
}

// attachment identifies a service on a network.
type attachment struct{ network, service string }

// freeAddresses releases a service's virtual IP on a network that it has left, once its last task there has ended. An
// address must be unused twice in a row, because it is claimed shortly before the service is stored.
func (l *orchestrator) freeAddresses(ctx context.Context) {
	before := l.unused
	l.unused = map[attachment]bool{}
	var used map[attachment]bool
	err := l.cfg.Addresses.FreeServiceAddresses(ctx, func(networkID, serviceID string) bool {
		if used == nil {
			var err error
			if used, err = l.attachments(ctx); err != nil {
				return true
			}
		}
		at := attachment{networkID, serviceID}
		if !used[at] && before[at] {
			return false
		}
		l.unused[at] = !used[at]
		return true
	})
	if err != nil && ctx.Err() == nil {
		l.log.Warn("cannot release unused service addresses; will retry", "err", err)
	}
}

// attachments returns the attachments of all services, and of all tasks that have not ended.
func (l *orchestrator) attachments(ctx context.Context) (map[attachment]bool, error) {
	services, err := l.stored.Services(ctx, l.cfg.Store, false)
	if err != nil {
		return nil, err
	}
	tasks, err := object.Tasks(ctx, l.cfg.Store, false)
	if err != nil {
		return nil, err
	}

	used := map[attachment]bool{}
	for _, s := range services {
		for _, a := range addresses(s) {
			used[attachment{a.NetworkID, s.ID}] = true
		}
	}
	for _, t := range slices.DeleteFunc(tasks, (*object.Task).Ended) {
		for _, a := range t.Endpoint.VirtualIPs {
			used[attachment{a.NetworkID, t.Service}] = true
		}
	}
	return used, nil
}

// addresses returns a service's virtual IPs, and those that a failing update would roll back to.
func addresses(s *object.Service) []swarm.EndpointVirtualIP {
	if s.PreviousEndpoint == nil || s.Update == nil || s.Update.State != swarm.UpdateStateUpdating {
		return s.Endpoint.VirtualIPs
	}
	return slices.Concat(s.Endpoint.VirtualIPs, s.PreviousEndpoint.VirtualIPs)
}
