package engine

import (
	"slices"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Traefik's docker provider sends requests to every running container, unless inspect shows a health other than "healthy". It looks
// again on each event that begins with health_status. This file tells it when a replica begins and ends to serve.

// ContainerOnStandby reports whether a replica with Traefik's labels runs but is to get no requests: it does not serve yet, or no
// longer, and another on this host does.
func (in *Inspector) ContainerOnStandby(id string) bool {
	c, err := in.containers.Find(id)
	if err != nil {
		return false
	}

	labels, st := c.Spec().Config.Labels, c.Status()
	if !st.Running() || st.Serves != nil || !object.ForTraefik(labels) {
		return false
	}
	return slices.ContainsFunc(in.containers.All(), func(other *inventory.Container) bool {
		s := other.Status().Serves
		return s != nil && s.ID == labels[object.LabelService]
	})
}

// ServingChanged makes Traefik look at a replica again.
func (in *Inspector) ServingChanged(c *inventory.Container) {
	switch {
	case !object.ForTraefik(c.Spec().Config.Labels):
	case c.Status().Serves != nil:
		publishEvent(in.events, c, events.ActionHealthStatus+": serving")
	default:
		publishEvent(in.events, c, events.ActionHealthStatus+": withdrawn")
	}
}
