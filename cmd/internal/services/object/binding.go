package object

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"strconv"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
)

// Key prefixes of what ties replicas to their data.
const (
	KeyBinding = keyspace.BindingPrefix // see Binding.Key
	KeyHold    = keyspace.HoldPrefix    // see Hold.Key
)

// Replica identifies a place in a service. It uses the service's name, which a redeployed stack keeps.
type Replica struct {
	Service string `json:"service"`
	Slot    int    `json:"slot,omitempty"`
	Global  string `json:"global,omitempty"` // the node ID, instead of Slot, in a global service
}

// String returns db.1, or db.NODE for a global service.
func (r Replica) String() string {
	if r.Global != "" {
		return r.Service + "." + r.Global
	}
	return r.Service + "." + strconv.Itoa(r.Slot)
}

// Binding ties a replica to one copy of a local volume, or to one host's directory. It outlives the service, and ends when both are gone.
type Binding struct {
	Replica
	Volume  string    `json:"volume"` // name, or the source of a bind mount; see IsDirectory
	Created time.Time `json:"created"`

	Node string `json:"node"`
	Host string `json:"host"` // the node's name, for when it has left the cluster
	// ID is the volume's identity. It is empty until the host has created the volume, and no task starts before.
	ID string `json:"id,omitempty"`
	// RemovedFrom is the ID of the service, if a user removed the volume while that existed. That is how a restore begins, so
	// the replica waits for the host's next volume of that name.
	RemovedFrom string `json:"removedFrom,omitempty"`
	// Chosen is set if a user picked the host. Otherwise a binding without an ID lasts only as long as its task.
	Chosen bool `json:"chosen,omitempty"`
	// Used stands in for the ID of a directory, which has no identity. It is set once the replica has had a container there.
	Used bool `json:"used,omitempty"`

	Rev store.Revision `json:"-"` // of the key
}

// IsDirectory reports whether the binding is to the source of a bind mount, which may also be a single file.
func (b *Binding) IsDirectory() bool { return path.IsAbs(b.Volume) }

// Key returns the binding's key in the store.
func (b *Binding) Key() string {
	if b.IsDirectory() { // a key has a limited length, and only printable characters
		return fmt.Sprintf("%s%s/@%.16x", KeyBinding, b.String(), sha256.Sum256([]byte(b.Volume)))
	}
	return KeyBinding + b.String() + "/" + b.Volume
}

// Bindings returns the bindings to volumes, including those of removed services.
func Bindings(ctx context.Context, s store.Store, fresh bool) ([]*Binding, error) {
	volumes, _, err := BindingsByKind(ctx, s, fresh)
	return volumes, err
}

// BindingsByKind returns the bindings to volumes and those to directories, including those of removed services.
func BindingsByKind(ctx context.Context, s store.Store, fresh bool) (volumes, directories []*Binding, err error) {
	all, err := list(ctx, s, KeyBinding, fresh, func(v *Binding, p store.Pair) { v.Rev = p.Rev })
	for _, b := range all {
		if b.IsDirectory() {
			directories = append(directories, b)
		} else {
			volumes = append(volumes, b)
		}
	}
	return volumes, directories, err
}

// Hold keeps replicas off one copy of a volume. The leader stops those that use it, and their successors wait until the
// hold is deleted. Whoever writes a hold must see to its deletion.
type Hold struct {
	Volume string `json:"volume"` // name
	Node   string `json:"node"`
	Why    string `json:"why"` // for `service ps`: "volume pgdata is moving to host3"
}

// Key returns the hold's key in the store.
func (h *Hold) Key() string { return KeyHold + h.Node + "/" + h.Volume }
