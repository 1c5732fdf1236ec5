package transfer

import (
	"iter"
	"sync"
)

// Registry holds a host's state for the transfers in progress, by transfer ID. A transfer takes several rpc calls: the first one
// registers the state, and the later ones look it up. The zero value is ready, and safe for concurrent use.
type Registry[T any] struct{ byID sync.Map }

// Put registers a transfer.
func (r *Registry[T]) Put(id string, value *T) { r.byID.Store(id, value) }

// Delete forgets a transfer.
func (r *Registry[T]) Delete(id string) { r.byID.Delete(id) }

// Get returns nil if there is no such transfer.
func (r *Registry[T]) Get(id string) *T {
	found, _ := r.byID.Load(id)
	value, _ := found.(*T)
	return value
}

// All returns the registered transfers, in no particular order.
func (r *Registry[T]) All() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		r.byID.Range(func(_, value any) bool { return yield(value.(*T)) })
	}
}
