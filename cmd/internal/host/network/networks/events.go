package networks

import (
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
)

// Events publishes Docker events about networks.
type Events struct {
	feed *eventlog.Feed
}

// Publish publishes an event about a network.
func (e *Events) Publish(n *catalog.Network, action events.Action) {
	e.feed.Publish(event(n, action))
}

// PublishEndpoint publishes an event about a container on a network.
func (e *Events) PublishEndpoint(n *catalog.Network, action events.Action, container string) {
	m := event(n, action)
	m.Actor.Attributes["container"] = container
	e.feed.Publish(m)
}

func event(n *catalog.Network, action events.Action) events.Message {
	attrs := map[string]string{"name": n.Name, "type": n.Driver}
	actor := events.Actor{ID: n.ID, Attributes: attrs}
	return events.Message{Type: events.NetworkEventType, Action: action, Actor: actor}
}
