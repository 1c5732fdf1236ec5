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
		var endpoints []rawFields
		if json.Unmarshal(record["status"], &status) != nil || json.Unmarshal(status["endpoints"], &endpoints) != nil {
			return false // the container has no endpoints
		}

		for _, endpoint := range endpoints {
			if string(endpoint["driver"]) == `"overlay"` && endpoint["global"] == nil {
				endpoint["global"] = json.RawMessage("true")
				isChanged = true
			}
		}
		status["endpoints"], _ = json.Marshal(endpoints) // both have just been decoded
		record["status"], _ = json.Marshal(status)
		return isChanged
	})
}
