package object

import (
	"encoding/json"
	"errors"
	"slices"
)

// Each volume of a snapshot names all the others. For a replica with hundreds of volumes, a host's report would outgrow a transaction.

const (
	// maxInlineWith is how many other volumes a Snapshot in a report names itself.
	maxInlineWith = 8
	// MaxExpandedNames bounds the names in the With of a host's snapshots, and so the memory that a worker's report can take.
	MaxExpandedNames = 1 << 20
)

// plainStorage is a Storage without its JSON methods.
type plainStorage Storage

// storedStorage is a Storage as the store has it.
type storedStorage struct {
	*plainStorage
	// Groups has the sorted names of a snapshot's volumes, by the snapshot's ID. It stands in for their With.
	Groups map[string][]string `json:"groups,omitempty"`
}

// MarshalJSON names the volumes of a large snapshot only once.
func (s Storage) MarshalJSON() ([]byte, error) {
	s.Snapshots = slices.Clone(s.Snapshots)
	stored := storedStorage{plainStorage: (*plainStorage)(&s), Groups: map[string][]string{}}
	for i, snap := range s.Snapshots {
		if len(snap.With) <= maxInlineWith {
			continue
		}

		if stored.Groups[snap.ID] == nil {
			stored.Groups[snap.ID] = slices.Sorted(slices.Values(slices.Concat(snap.With, []string{snap.Volume})))
		}
		if slices.Equal(snap.With, othersIn(stored.Groups[snap.ID], snap.Volume)) {
			s.Snapshots[i].With = nil
		}
	}

	// A stored report that cannot be read would fail every view of the cluster.
	if err := stored.checkExpansion(); err != nil {
		return nil, err
	}
	return json.Marshal(stored)
}

func (s storedStorage) checkExpansion() error {
	names := 0
	for _, snap := range s.Snapshots {
		names += len(s.Groups[snap.ID])
	}
	if names > MaxExpandedNames {
		return errors.New("too many volumes are copied together: spread them over more services")
	}
	return nil
}

// UnmarshalJSON undoes what MarshalJSON does.
func (s *Storage) UnmarshalJSON(b []byte) error {
	stored := storedStorage{plainStorage: (*plainStorage)(s)}
	if err := Unmarshal(b, &stored); err != nil {
		return err
	}
	if err := stored.checkExpansion(); err != nil {
		return err
	}

	for i, snap := range s.Snapshots {
		if snap.With == nil {
			s.Snapshots[i].With = othersIn(stored.Groups[snap.ID], snap.Volume)
		}
	}
	return nil
}

// othersIn returns a group without a volume, or nil if that is not in it.
func othersIn(group []string, volume string) []string {
	i := slices.Index(group, volume)
	if i < 0 {
		return nil
	}
	return slices.Concat(group[:i], group[i+1:])
}
