package object

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
)

// KeyOutsideBlock exists while containers must not connect to other machines, as in a rehearsal. It is no part of the Settings,
// so that a host whose release would ignore it cannot join.
const KeyOutsideBlock = "outside-block"

// IsOutsideBlocked reports whether this host's copy of the store has KeyOutsideBlock.
func IsOutsideBlocked(ctx context.Context, s store.Store) (bool, error) {
	_, exists, err := store.Get(ctx, s, KeyOutsideBlock, store.ReadLocal)
	return exists, err
}

// SetOutsideBlocked returns the write that creates or deletes KeyOutsideBlock.
func SetOutsideBlocked(blocked bool) store.Op {
	if blocked {
		return store.Op{Key: KeyOutsideBlock, Value: []byte("{}")}
	}
	return store.Op{Key: KeyOutsideBlock, Delete: true}
}

// BypassesFirewall reports whether a network driver's packets may reach other machines without being routed by their host.
// That includes every plugin, since minictl does not know what a plugin does.
func BypassesFirewall(driver string) bool {
	return !slices.Contains([]string{"bridge", "overlay", "null"}, driver)
}
