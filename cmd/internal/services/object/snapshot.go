package object

import (
	"context"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
)

// KeySchedule, followed by a volume's name, holds its Schedule.
const KeySchedule = "copy-schedule/"

// Schedule has a volume copied regularly: each of that name that a replica is bound to, and the one that it was set for.
type Schedule struct {
	api.CopySchedule
	Lineage    string    `json:"lineage,omitempty"`
	Node       string    `json:"node,omitempty"`   // that had this one, in case it is made again
	BackupHost string    `json:"keeper,omitempty"` // the node ID of To
	Local      bool      `json:"local,omitempty"`  // To was chosen although it had the volume
	Since      time.Time `json:"since"`
	Failure    string    `json:"failure,omitempty"` // of the last attempt

	Rev store.Revision `json:"-"` // of the key
}

// Schedules returns all schedules.
func Schedules(ctx context.Context, s store.Store, fresh bool) ([]*Schedule, error) {
	return list(ctx, s, KeySchedule, fresh, func(v *Schedule, p store.Pair) { v.Rev = p.Rev })
}

// Snapshot is a dated copy that a host keeps of a volume. In a Storage, the newest stands for all of its lineage.
type Snapshot struct {
	api.VolumeCopy
	InstanceID string `json:"data"` // the volume's identity
	Count      int    `json:"count,omitempty"`
	// Number orders the copies of a volume on all hosts, whatever the clocks say.
	Number int `json:"number,omitempty"`
}
