package imagestore

import (
	"context"

	"github.com/minictl/minictl/runtime/image"
)

// Transfers moves the images of a Store to and from registries and other hosts.
type Transfers struct {
	store      *Store
	registries registries
	pulls      activePulls
	reclaim    func(context.Context) bool // see ReclaimWith; may be nil
}

// NewTransfers returns the Transfers of a Store, which must have no other. settings returns the current registry settings, and may be nil.
func NewTransfers(store *Store, settings func() image.Registries) *Transfers {
	if settings == nil {
		settings = func() image.Registries { return image.Registries{} }
	}
	return &Transfers{store: store, registries: registries{settings}}
}

// ReclaimWith sets the function that frees disk space for a service's image, and reports whether it has freed any. It must be called
// before the first such pull.
func (t *Transfers) ReclaimWith(reclaim func(context.Context) bool) { t.reclaim = reclaim }
