package control

import (
	"context"
	"maps"
	"strconv"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Events publishes the changes of the table's Published kinds until ctx is done. It skips the objects that exist at start-up, and
// those that go because this host leaves a cluster.
func (c *Control) Events(ctx context.Context, table kinds.Table, publish func(events.Message)) {
	for _, k := range table {
		if k.Events == kinds.Published {
			c.records().follow(ctx, k, publish)
		}
	}
}

// follow loads the objects of a kind, then publishes each change in the background until ctx is done.
func (r records) follow(ctx context.Context, k kinds.Kind, publish func(events.Message)) {
	changes, err := r.store.Watch(ctx, k.Key)
	if err != nil {
		return // the cluster is closed
	}

	known := map[string]store.Pair{}
	for _, ev := range <-changes {
		known[ev.Pair.Key] = ev.Pair
	}

	go func() {
		for batch := range changes {
			member := r.cluster.Clustered()
			for _, ev := range batch {
				old, existed := known[ev.Pair.Key]
				known[ev.Pair.Key] = ev.Pair
				if ev.Deleted {
					delete(known, ev.Pair.Key)
				}

				switch {
				case !member, ev.Deleted && !existed:
				case ev.Deleted:
					publish(event(k.Object(old), events.ActionRemove, nil))
				case !existed:
					publish(event(k.Object(ev.Pair), events.ActionCreate, nil))
				case k.Changes != nil:
					publish(event(k.Object(ev.Pair), events.ActionUpdate, k.Changes(old.Value, ev.Pair.Value)))
				default:
					publish(event(k.Object(ev.Pair), events.ActionUpdate, nil))
				}
			}
		}
	}()
}

// serviceChanges returns docker's attributes of an update event.
func serviceChanges(before, after []byte) map[string]string {
	var old, now object.Service
	if object.Unmarshal(before, &old) != nil || object.Unmarshal(after, &now) != nil {
		return nil // reads of the service report the error
	}

	out := map[string]string{}
	differ := func(what, from, to string) {
		if from != to {
			out[what+".old"], out[what+".new"] = from, to
		}
	}
	differ("image", old.Spec.TaskTemplate.ContainerSpec.Image, now.Spec.TaskTemplate.ContainerSpec.Image)
	if a, b := old.Spec.Mode.Replicated, now.Spec.Mode.Replicated; a != nil && b != nil {
		differ("replicas", strconv.FormatUint(*a.Replicas, 10), strconv.FormatUint(*b.Replicas, 10))
	}

	if now.Update != nil {
		begins := now.Version != old.Version && now.Update.State == swarm.UpdateStateUpdating
		if old.Update != nil && !begins {
			differ("updatestate", string(old.Update.State), string(now.Update.State))
		} else {
			out["updatestate.new"] = string(now.Update.State)
		}
	}
	return out
}

func event(o kinds.Object, action events.Action, more map[string]string) events.Message {
	attrs := map[string]string{"name": o.Name}
	maps.Copy(attrs, more)
	return events.Message{Type: events.Type(o.Noun), Action: action, Scope: "swarm", Actor: events.Actor{ID: o.ID, Attributes: attrs}}
}
