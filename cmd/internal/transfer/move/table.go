package move

import (
	"iter"
	"sync"
)

// table holds the moves in progress, by ID.
type table[T any] struct{ moves sync.Map }

func (t *table[T]) put(id string, move *T) { t.moves.Store(id, move) }

func (t *table[T]) delete(id string) { t.moves.Delete(id) }

// get returns nil if there is no such move.
func (t *table[T]) get(id string) *T {
	found, _ := t.moves.Load(id)
	move, _ := found.(*T)
	return move
}

func (t *table[T]) all() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		t.moves.Range(func(_, move any) bool { return yield(move.(*T)) })
	}
}
