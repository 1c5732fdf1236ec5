package members

import (
	"context"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
)

// Run publishes node events until ctx ends. The nodes found at the start cause none.
func (ms *Members) Run(ctx context.Context) {
	changes, err := node.Watch(ctx, ms.cfg.LocalStore.Store())
	if err != nil {
		return // the cluster is closed
	}

	var before map[string]swarm.Node
	for {
		select {
		case _, open := <-changes:
			if !open {
				changes = nil
			}
		case <-ms.wake:
		case <-ctx.Done():
			return
		}

		now, err := ms.nodesByID(ctx)
		if err != nil {
			continue
		}

		if before != nil {
			for _, m := range nodeEvents(before, now) {
				ms.cfg.Events.Publish(m)
			}
		}
		before = now
	}
}

// PublishEvent publishes an event of the cluster's objects. A worker passes on only those of networks: to it, a secret comes
// and goes with a task, and a service is an outline.
func (ms *Members) PublishEvent(m events.Message) {
	if m.Type == events.NetworkEventType || !ms.cfg.Cluster.Self().IsWorker() {
		ms.cfg.Events.Publish(m)
	}
}

// nodesByID returns the members. Outside a cluster it returns none, and so it does on a worker, which lacks their specs.
func (ms *Members) nodesByID(ctx context.Context) (map[string]swarm.Node, error) {
	out := map[string]swarm.Node{}
	if !ms.cfg.Cluster.Clustered() || ms.cfg.Cluster.Self().IsWorker() {
		return out, nil
	}

	nodes, err := ms.swarmNodes(ctx, ms.cfg.Cluster.Members(), swarm.TLSInfo{})
	for _, n := range nodes {
		out[n.ID] = n
	}
	return out, err
}

// nodeEvents returns the events between two listings, ordered by node ID.
func nodeEvents(before, now map[string]swarm.Node) []events.Message {
	var out []events.Message
	if len(now) == 0 { // this host has left, or was demoted
		return nil
	}

	for _, id := range slices.Sorted(maps.Keys(before)) {
		if n, stays := now[id]; !stays {
			out = append(out, nodeEvent(before[id], events.ActionRemove, nil))
		} else if changes := nodeChanges(before[id], n); changes != nil {
			out = append(out, nodeEvent(n, events.ActionUpdate, changes))
		}
	}

	for _, id := range slices.Sorted(maps.Keys(now)) {
		if _, known := before[id]; !known {
			out = append(out, nodeEvent(now[id], events.ActionCreate, nil))
		}
	}
	return out
}

// nodeChanges returns docker's attributes of an update, or nil if nothing changed. A change of labels has no attributes.
func nodeChanges(old, now swarm.Node) map[string]string {
	changes := map[string]string{}
	for what, v := range map[string][2]string{
		"state":        {string(old.Status.State), string(now.Status.State)},
		"role":         {string(old.Spec.Role), string(now.Spec.Role)},
		"availability": {string(old.Spec.Availability), string(now.Spec.Availability)},
	} {
		if v[0] != v[1] {
			changes[what+".old"], changes[what+".new"] = v[0], v[1]
		}
	}
	if len(changes) == 0 && old.Version == now.Version && old.Description.Hostname == now.Description.Hostname {
		return nil
	}
	return changes
}

func nodeEvent(n swarm.Node, action events.Action, changes map[string]string) events.Message {
	attrs := map[string]string{"name": n.Description.Hostname}
	maps.Copy(attrs, changes)
	return events.Message{
		Type:   events.NodeEventType,
		Action: action,
		Scope:  catalog.ScopeSwarm,
		Actor:  events.Actor{ID: n.ID, Attributes: attrs},
	}
}
