package survey

import (
	"maps"
	"slices"
)

// Probed identifies the problems that this host's own background checks have confirmed.
func (s *Survey) Probed() []string { return slices.Sorted(maps.Keys(s.found.snapshot().Since)) }
