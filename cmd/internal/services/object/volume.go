package object

import (
	"context"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/volume"
)

// KeyStorage, followed by a node ID, holds that node's Storage.
const KeyStorage = keyspace.StoragePrefix

// Storage is a host's report of its named volumes, and of the snapshots that it stores.
type Storage struct {
	Instances []volume.Instance `json:"copies"`
	Snapshots []Snapshot        `json:"kept,omitempty"`
	// Room is a lower bound of the bytes that are free for volumes. It is nil if unknown.
	Room *int64 `json:"room,omitempty"`
	// DiskFull is set while next to nothing can be written to the daemon's directory.
	DiskFull bool `json:"diskFull,omitempty"`

	Node string `json:"-"` // of the key
}

// Storages returns the latest report of each host, including hosts that are down.
func Storages(ctx context.Context, s store.Store, fresh bool) ([]*Storage, error) {
	return list(ctx, s, KeyStorage, fresh, func(v *Storage, p store.Pair) { v.Node = p.Key[len(KeyStorage):] })
}
