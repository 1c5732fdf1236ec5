package imagegc

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// watchStore wakes the Collector when a key below prefix changes in a way that matters for images.
func (c *Collector) watchStore(ctx context.Context, prefix string) {
	batches, err := c.cfg.Store.Watch(ctx, prefix)
	if err != nil { // the daemon is ending
		return
	}

	fingerprints := map[string]string{} // by key
	for batch := range batches {
		for _, event := range batch {
			if prefix == object.KeyClaim && event.Deleted {
				c.userEnded.Send()
				continue
			}

			key := event.Pair.Key
			previous := fingerprints[key]
			if event.Deleted {
				delete(fingerprints, key)
			} else {
				fingerprints[key] = fingerprint(prefix, event.Pair)
			}
			if fingerprints[key] == previous {
				continue
			}

			c.changed.Send()
			// A new service leaves no image unused.
			if prefix != object.KeyService || previous != "" {
				c.workersOutdated.Send()
			}
		}
	}
}

// fingerprint returns the part of a stored value that matters for images, or "" if there is none.
func fingerprint(prefix string, pair store.Pair) string {
	switch prefix {
	case object.KeyRelease:
		return fmt.Sprint(pair.Rev) // every change matters

	case object.KeyStack:
		var stack object.Stack
		if err := object.Unmarshal(pair.Value, &stack); err == nil && stack.Current() != nil {
			return fmt.Sprint(stack.Current().Number)
		}

	case object.KeyService:
		var service object.Service
		if err := object.Unmarshal(pair.Value, &service); err == nil {
			return imageOf(&service.Spec) + " " + imageOf(service.Previous)
		}
	}
	return ""
}

func imageOf(spec *swarm.ServiceSpec) string {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return spec.TaskTemplate.ContainerSpec.Image
}

// watchEvents wakes the Collector when this host pulls or tags an image, or removes a container.
func (c *Collector) watchEvents(ctx context.Context) {
	filter := filters.Set{
		"type":  {"image": true, "container": true},
		"event": {"pull": true, "tag": true, "destroy": true},
	}

	messages := c.cfg.Events.FollowEvents(ctx, filter)
	c.changed.Send() // for the events before this subscription
	for message := range messages {
		if message.Type == events.ContainerEventType {
			c.userEnded.Send()
		} else {
			c.changed.Send()
		}
	}
}
