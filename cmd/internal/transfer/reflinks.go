package transfer

import (
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// LostReflinks says, by volume name, why the target of a move or a restore cannot keep reflinks.
type LostReflinks map[string]string

// Warnings returns what to tell the user about the named volumes.
func (l LostReflinks) Warnings(names []string, target string) (warnings []string) {
	for _, name := range names {
		if reason, isLost := l[name]; isLost {
			warnings = append(warnings, fmt.Sprintf(
				"Warning: volume %s loses its reflinks on %s: %s. Copies will pause it for longer until you fix that and run:\n    %s",
				name, target, untrusted.Quote(reason), api.EnableReflinksCommand(name)))
		}
	}
	return warnings
}
