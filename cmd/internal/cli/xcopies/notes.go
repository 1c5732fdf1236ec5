package xcopies

import (
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// NotesOnEmpty names the copies that are left of the volumes which a deploy creates empty.
func NotesOnEmpty(all []api.VolumeCopyStatus, empty []string, now time.Time) (notes []string) {
	for _, s := range all {
		if s.Host == "" && s.Newest != nil && slices.Contains(empty, s.Volume) {
			notes = append(notes, fmt.Sprintf("volume %s starts empty, but %s has a copy of its earlier data from %s. To bring that back:\n  %s",
				s.Volume, s.Newest.Host, s.Newest.Age(now), s.Newest.RestoreCommand()))
		}
	}
	return notes
}
