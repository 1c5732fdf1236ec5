package volumes

import (
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/runtime/volume"
)

// LatestSnapshot identifies the snapshot with the highest serial in a volume's lineage.
type LatestSnapshot struct {
	ID         string `json:"id"`
	InstanceID string `json:"data"` // of the volume of which it was taken
	volume.History
	// TakenHere is the snapshot's time, or zero if it was taken on another host than the one that has the volume now.
	TakenHere time.Time `json:"takenHere,omitzero"`
}

// AdvanceHistory records that the volume has been captured for a snapshot, and returns the snapshot's history. If the volume does
// not know of the latest snapshot that was taken of it, its disk has gone back in time. That stays on record until acceptRevert is set.
func (r *Reading) AdvanceHistory(latest LatestSnapshot, acceptRevert bool) (volume.History, error) {
	r.e.op.Lock()
	defer r.e.op.Unlock()

	if r.table.isMoving(r.e.Name) || r.e.record().MovedTo != "" {
		// The target has the record already, and would seem to have gone back in time. The snapshot shares the last one's serial.
		return r.e.record().History, nil
	}

	err := r.table.update(r.e, func(record *volume.Volume) {
		if acceptRevert {
			record.RevertedFrom = ""
		}
		isBehind := latest.InstanceID == record.Identity() && latest.Serial > record.History.Serial
		// Earlier releases dropped the history of a volume when they moved it.
		isLostInMove := record.History.Serial == 0 && !latest.TakenHere.After(record.Arrived)
		if isBehind && isLostInMove {
			record.History = latest.History
		} else if isBehind {
			record.RevertedFrom = untrusted.Word(latest.ID)
		}
		record.History = record.History.Next(latest.Serial)
	})
	if err != nil {
		return volume.History{}, err
	}
	r.table.publish(r.e.Name, events.ActionCopy, nil)
	return r.e.record().History, nil
}

// markMoving stops the history of a claimed volume until the claim ends.
func (t *table) markMoving(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.claims[name].departs = true
}

func (t *table) isMoving(name string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.claims[name]
	return c != nil && c.departs
}
