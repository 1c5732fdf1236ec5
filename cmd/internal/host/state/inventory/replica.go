package inventory

import (
	"cmp"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Replicas knows what the cluster's records say of a compose service's container. Both methods take the container's labels.
type Replicas interface {
	// ComposeNames returns the replica's names in compose, such as shop-db-1.
	ComposeNames(labels map[string]string) []string
	// HasMoved reports whether the replica belongs to another host now.
	HasMoved(labels map[string]string) bool
}

// ComposeNames returns compose's names for the container with that name and those labels, and the host name that its replica keeps.
// All containers of one replica have the same, and a container of no compose service has none.
func (inv *Inventory) ComposeNames(name string, labels map[string]string) []string {
	if inv.cfg.Replicas == nil || !object.IsComposeReplica(name, labels) {
		return nil
	}

	// Programs look their own container up by their host name, which they take for its ID.
	names := inv.cfg.Replicas.ComposeNames(labels)
	if hostname := labels[object.LabelHostname]; hostname != "" {
		names = append(names, hostname)
	}
	return names
}

// findReplica returns the current container of the replica that compose calls ref. inv.mu must not be held.
func (inv *Inventory) findReplica(ref string) (*Container, error) {
	name := strings.TrimPrefix(ref, "/")

	var current *Container
	var record state.Container
	for _, c := range inv.All() {
		other := c.Record()
		labels := other.Spec.Config.Labels
		mayMatch := strings.HasPrefix(name, labels[api.LabelComposeProject]) || name == labels[object.LabelHostname] // spares most look-ups
		if !mayMatch || !slices.Contains(inv.ComposeNames(other.Spec.Name, labels), name) {
			continue
		}

		// shop-a-db-1 may be of the project shop or of the project shop-a.
		if current != nil && labels[object.LabelServiceName] != record.Spec.Config.Labels[object.LabelServiceName] {
			return nil, apierror.Invalid("%s stands for several replicas: use the ID that minictl compose ps -q shows", name)
		}
		if current == nil || byRelevance(other.Status, record.Status) > 0 {
			current, record = c, other
		}
	}

	// A container that a move has left behind is not the replica any more.
	if current == nil || !record.Status.Active() && inv.cfg.Replicas.HasMoved(record.Spec.Config.Labels) {
		return nil, apierror.NoSuchContainer(ref)
	}
	return current, nil
}

// byRelevance orders the containers of one replica. The greatest is the one that serves, or else runs, or else has run last.
func byRelevance(a, b state.Status) int {
	rank := func(s state.Status) int {
		switch {
		case s.Running() && s.Serves != nil:
			return 3
		case s.Running():
			return 2
		case s.Active(): // it is about to restart
			return 1
		}
		return 0
	}
	return cmp.Or(cmp.Compare(rank(a), rank(b)), a.FinishedAt.Compare(b.FinishedAt), a.StartedAt.Compare(b.StartedAt))
}
