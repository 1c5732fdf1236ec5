package migrate

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestFailoverDelayStays(t *testing.T) {
	for dispatcher, want := range map[string]time.Duration{
		`{}`:                                     object.DefaultFailoverDelay,
		`{"HeartbeatPeriod":3333333333}`:         10 * time.Second,
		`{"HeartbeatPeriod":900000000000000000}`: 24 * time.Hour,
	} {
		got, _ := migrateRecords(t, moveFailoverDelay, map[string]string{object.KeySettings: `{"spec":{"Dispatcher":` + dispatcher + `}}`})
		var settings object.Settings
		if err := json.Unmarshal([]byte(got[object.KeySettings]), &settings); err != nil || settings.FailoverDelay() != want {
			t.Errorf("%s becomes %s, %v", dispatcher, got[object.KeySettings], err)
		}
	}
}
