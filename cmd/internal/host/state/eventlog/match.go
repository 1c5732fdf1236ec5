package eventlog

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/image"
)

// checkFilters rejects unknown filters, which would match everything.
func checkFilters(f filters.Set) error {
	return f.Only("type", "event", "scope", "label", "container", "network", "volume", "image",
		"daemon", "node", "service", "secret", "config", "plugin")
}

// match reports whether an event passes the filters. Names and IDs match by prefix, as in docker.
func match(f filters.Set, m events.Message, composeNames ComposeNames) bool {
	// Some actions carry a detail, as in "exec_start: sh". A filter without the detail matches them all.
	action, _, hasDetail := strings.Cut(string(m.Action), ":")
	hasDetail = hasDetail && slices.Contains([]events.Action{
		events.ActionHealthStatus, events.ActionExecCreate, events.ActionExecStart,
	}, events.Action(action))
	return f.Is("type", string(m.Type)) && f.Is("scope", m.Scope) && f.Labels("label", m.Actor.Attributes) &&
		f.Any("event", func(v string) bool { return v == string(m.Action) || hasDetail && v == action }) &&
		matchActor(f, m, composeNames) && matchImage(f, m)
}

// matchActor applies the filters that name an object, such as container= and network=.
func matchActor(f filters.Set, m events.Message, composeNames ComposeNames) bool {
	for _, kind := range []events.Type{
		events.ContainerEventType, events.NetworkEventType, events.VolumeEventType, events.NodeEventType,
		events.DaemonEventType, events.PluginEventType, events.ServiceEventType, events.SecretEventType, events.ConfigEventType,
	} {
		if len(f[string(kind)]) > 0 && (m.Type != kind || !f.Begins(string(kind), actorNames(m, composeNames)...)) {
			return false
		}
	}
	return true
}

// actorNames returns the ID and the names of an event's object.
func actorNames(m events.Message, composeNames ComposeNames) []string {
	name := m.Actor.Attributes["name"]
	names := []string{m.Actor.ID, name}
	if m.Type == events.ContainerEventType && composeNames != nil {
		names = append(names, composeNames(name, m.Actor.Attributes)...) // the attributes include the labels
	}
	return names
}

// matchImage applies the image filter to image and container events. The tag is optional.
func matchImage(f filters.Set, m events.Message) bool {
	name := m.Actor.Attributes["image"]
	if m.Type == events.ImageEventType {
		name = m.Actor.Attributes["name"]
	}
	return f.Any("image", func(v string) bool {
		return v == m.Actor.ID || v == name || v == image.Repository(m.Actor.ID) || v == image.Repository(name)
	})
}
