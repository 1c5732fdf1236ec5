package volumebinding

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// UsersOf returns the sorted names of the services that would lose their data if a volume were removed. They need not run.
func (tb *Table) UsersOf(c volume.Instance) (services []string) {
	if c.MovedTo != "" {
		return nil
	}
	for _, b := range tb.All() {
		// The identity decides, and not the host, because a binding follows a move or a restore a moment later.
		isSameData := b.Volume == c.Name && b.ID != "" && (b.ID == c.ID || volume.Supersedes(c.ID, b.ID))
		if isSameData && tb.IsNeeded(b) {
			services = append(services, b.Service)
		}
	}
	return slices.Compact(services)
}

// IsNeeded reports whether a replica uses a binding's data, or would as soon as its service runs.
func (tb *Table) IsNeeded(b *object.Binding) bool { return tb.mounted(b) && !tb.isSurplus(b) }

// isSurplus reports whether a service goes on without a binding's replica. A service that is scaled to zero has only stopped.
func (tb *Table) isSurplus(b *object.Binding) bool {
	s := tb.services[b.Service]
	if n, isKnown := tb.members[b.Node]; b.Global != "" && isKnown {
		return !meets(s.Spec.TaskTemplate, n)
	}
	replicated := s.Spec.Mode.Replicated
	if replicated == nil || replicated.Replicas == nil || *replicated.Replicas == 0 {
		return false
	}
	return uint64(slices.Index(tb.Slots(s), b.Slot)) >= *replicated.Replicas
}
