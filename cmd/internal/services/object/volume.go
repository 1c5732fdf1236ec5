package object

import (
	"context"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/volume"
)

// KeyStorage, followed by a node ID, holds that node's Storage.
const KeyStorage = keyspace.StoragePrefix

// Storage is a host's report of its named volumes, of the snapshots that it stores, and of how full it is.
type Storage struct {
	Instances []volume.Instance `json:"copies"`
	Snapshots []Snapshot        `json:"kept,omitempty"`
	// Room is a lower bound of the bytes that are free for volumes. It is nil if unknown.
	Room *int64 `json:"room,omitempty"`
	// DiskFull is set while next to nothing can be written to the daemon's directory.
	DiskFull bool `json:"diskFull,omitempty"`
	// MemoryInUse is the bytes of memory that the host's programs use, to within MemoryStep. It is 0 if unknown.
	MemoryInUse int64 `json:"memoryInUse,omitempty"`
	// StackMemory has the parts of MemoryInUse that belong to the stacks with a memory limit, by stack.
	StackMemory map[string]int64 `json:"stackMemory,omitempty"`

	Node string `json:"-"` // of the key
}

// MemoryStep returns by how much the memory in use must change before a host with so much memory reports it again.
func MemoryStep(total int64) int64 { return total / 16 }

// Storages returns the latest report of each host, including hosts that are down.
func Storages(ctx context.Context, s store.Store, fresh bool) ([]*Storage, error) {
	return list(ctx, s, KeyStorage, fresh, func(v *Storage, p store.Pair) { v.Node = p.Key[len(KeyStorage):] })
}
