package volumebinding

import (
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Names reports whether a replica of s would mount the volume on n, at any scale.
func Names(s *object.Service, n object.Node, volume string) bool {
	t := Example(s, 0)
	t.For = n.ID

	return slices.ContainsFunc(named(t), func(m mount.Mount) bool {
		if !templated(m) {
			return m.Source == volume
		}
		return slices.ContainsFunc(slotsIn(volume), func(slot int) bool {
			t.Slot = slot
			return expand(m, t, n) == volume
		})
	})
}

// slotsIn returns the slots that a template may have put into a name, and that of a global service.
func slotsIn(name string) []int {
	slots := []int{0}
	for from := range name {
		for to := from + 1; to <= len(name); to++ {
			slot, err := strconv.ParseUint(name[from:to], 10, 20)
			if err != nil {
				break
			}
			slots = append(slots, int(slot))
		}
	}
	return slots
}
