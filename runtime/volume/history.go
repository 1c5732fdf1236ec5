package volume

import "slices"

const (
	// maxGaps bounds the size of a History.
	maxGaps = 32
	// maxSerial is more snapshots than a volume ever gets. A higher serial is a lie, which could make the next one overflow.
	maxSerial = 1 << 30
)

// History says which snapshots a volume's data descends from. It is stored with the data, in a volume and in each snapshot. So if
// the data goes back in time, by a restore or with its host's disk, the history goes back too.
type History struct {
	// Serial numbers the snapshots of a lineage from 1. In a volume it is that of the last snapshot. It is 0 if unknown.
	Serial int `json:"serial,omitempty"`
	// Gaps are the earlier snapshots that the data does not descend from, in ascending order.
	Gaps []Gap `json:"gaps,omitempty"`
}

// Gap is a range of serials, with both ends.
type Gap struct {
	First int `json:"first"`
	Last  int `json:"last"`
}

// Valid reports whether a history from another host is within the limits.
func (h History) Valid() bool { return h.Serial >= 0 && h.Serial < maxSerial && len(h.Gaps) <= maxGaps }

// Next returns the history of the next snapshot. latest is the highest serial among the lineage's snapshots.
func (h History) Next(latest int) History {
	next := History{Serial: max(h.Serial, latest) + 1, Gaps: slices.Clone(h.Gaps)}
	if latest > h.Serial {
		next.Gaps = append(next.Gaps, Gap{First: h.Serial + 1, Last: latest})
	}
	if len(next.Gaps) > maxGaps {
		// Merging the oldest gaps disowns some ancestors, which at worst keeps a snapshot for longer.
		next.Gaps[1].First = next.Gaps[0].First
		next.Gaps = next.Gaps[1:]
	}
	return next
}

// DescendsFrom reports whether the data has developed from the snapshot with that serial.
func (h History) DescendsFrom(serial int) bool {
	isInGap := slices.ContainsFunc(h.Gaps, func(gap Gap) bool { return gap.First <= serial && serial <= gap.Last })
	return serial <= h.Serial && !isInGap
}
