package engine

import (
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
)

// publishEvent publishes a container event. more are attributes, as pairs of key and value.
func publishEvent(feed *eventlog.Feed, c *inventory.Container, action events.Action, more ...string) {
	spec := c.Spec()
	feed.Publish(containerEvent(&spec, action, more...))
}

func containerEvent(spec *container.Spec, action events.Action, more ...string) events.Message {
	attrs := map[string]string{}
	maps.Copy(attrs, spec.Config.Labels)
	attrs["name"], attrs["image"] = spec.Name, spec.Image
	addPairs(attrs, more)
	return events.Message{Type: events.ContainerEventType, Action: action, Actor: events.Actor{ID: spec.ID, Attributes: attrs}}
}

// addPairs adds alternating keys and values to attrs.
func addPairs(attrs map[string]string, pairs []string) {
	for p := range slices.Chunk(pairs, 2) {
		attrs[p[0]] = p[1]
	}
}

func exitAttr(code int) []string { return []string{"exitCode", strconv.Itoa(code)} }

// ranFor returns how long a container ran, in whole seconds.
func ranFor(start, end time.Time) string { return strconv.Itoa(int(max(end.Sub(start), 0).Seconds())) }
