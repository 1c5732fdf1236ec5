package migrate

import (
	"context"
	"encoding/json"
	"time"
)

// moveFailoverDelay gives the failover delay its own field. Before protocol 8, a third of it was stored as Docker's heartbeat period.
func moveFailoverDelay(ctx context.Context, c Cluster) error {
	return editTrees(ctx, c.Store, "task-settings", func(settings jsonTree) {
		dispatcher := settings.at("spec", "Dispatcher")
		stored, _ := dispatcher["HeartbeatPeriod"].(json.Number)
		period, _ := stored.Int64() // it may be missing
		if period > 0 {
			settings["failoverDelay"] = (3 * min(time.Duration(period), 8*time.Hour)).Round(time.Millisecond)
		}
		delete(dispatcher, "HeartbeatPeriod")
	})
}
