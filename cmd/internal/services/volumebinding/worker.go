package volumebinding

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// believes reports whether the volumes that n reports count for a task. A worker's do not if constraints or a binding keep the
// task elsewhere: it could make any replica wait by naming its volume.
func (tb *Table) believes(n object.Node, t *object.Task) bool {
	if !n.Worker {
		return true
	}

	s := tb.services[t.Name]
	return meets(t.Spec, n) && (s == nil || !slices.ContainsFunc(tb.of(s, t), func(b *object.Binding) bool { return b.Node != n.ID }))
}

// mayInherit reports whether a binding may follow its data to n. A worker knows the identity of every volume that it once had, so
// it takes more: the binding's host says that it has moved the volume there, or has left and was that same host by name.
func (tb *Table) mayInherit(n object.Node, b *object.Binding) bool {
	if !n.Worker {
		return true
	}

	from, member := tb.members[b.Node]
	c, _ := from.Volume(b.Volume)
	return !member && b.Host == n.Name() || c.ID == b.ID && c.MovedTo == n.Name()
}
