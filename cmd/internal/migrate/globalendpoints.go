package migrate

import (
	"context"
	"encoding/json"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// markGlobalEndpoints sets "global" on the containers' endpoints on overlays. The first release had no such field.
func markGlobalEndpoints(_ context.Context, h Host) error {
	return editRecords(h.State, state.Containers, func(record rawFields) (isChanged bool) {
		var status rawFields
		_ = json.Unmarshal(record["status"], &status) // without it, the container has no endpoints
		isChanged = status.editList("endpoints", func(endpoint rawFields) bool {
			lacksMark := string(endpoint["driver"]) == `"overlay"` && endpoint["global"] == nil
			if lacksMark {
				endpoint["global"] = json.RawMessage("true")
			}
			return lacksMark
		})
		record["status"], _ = json.Marshal(status) // it has just been decoded
		return isChanged
	})
}
