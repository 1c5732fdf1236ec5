package volume

import (
	"time"

	"golang.org/x/sys/unix"
)

// Leftover describes the data of a volume that a move or a restore has retired. Commands treat that data as a copy of the volume.
type Leftover struct {
	Time time.Time `json:"time"` // the instant that the data shows
	Size int64     `json:"size"` // in bytes; an estimate
}

// IsCopy reports whether the instance is a leftover that its host can turn into a snapshot. That excludes the source of an
// unconfirmed move, which may return to service, and a leftover that its host has yet to measure.
func (c Instance) IsCopy() bool { return c.MovedTo != "" && !c.Leftover.Time.IsZero() }

// IsRemovableCopy reports whether the instance gives up its name once it is a snapshot. A volume with a device stays, because its
// files would outlive it without a record.
func (c Instance) IsRemovableCopy() bool { return c.IsCopy() && !c.HasDevice }

// IsEarlierStateOf reports whether a move has left the instance behind, and the volume with that identity has developed from it.
func (c Instance) IsEarlierStateOf(id string) bool {
	return c.MovedTo != "" && !c.Superseded && Lineage(c.ID) == Lineage(id)
}

// Measure describes a volume that nothing writes to. The time is zero if the volume has no files. each is as for Usage.
func (l *Local) Measure(name string, each func()) (Leftover, error) {
	var lastChange time.Time
	size, err := sum(l.Path(name), each, func(st *unix.Stat_t) int64 {
		// Unlike the modification time, no program can set this one.
		if changed := time.Unix(st.Ctim.Unix()).UTC(); changed.After(lastChange) {
			lastChange = changed
		}
		return st.Size
	})
	return Leftover{Time: lastChange, Size: size}, err
}
