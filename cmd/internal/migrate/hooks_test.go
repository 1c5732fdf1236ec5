package migrate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestHooksLeaveTheSpecs(t *testing.T) {
	const hook, other = `{"Labels":{"a":"b","io.minictl.deploy.pre-start-of":"web"}}`, `{"Labels":{"a":"b"}}`
	got, _ := migrateRecords(t, moveHooksOutOfSpecs, map[string]string{
		"service/hook": `{"spec":` + hook + `,"previous":` + hook + `}`,
		"service/web":  `{"spec":` + other + `,"previous":` + other + `}`,
	})
	for key, want := range map[string]string{"service/hook": "web", "service/web": ""} {
		var service object.Service
		if err := json.Unmarshal([]byte(got[key]), &service); err != nil || service.PreStartOf != want || strings.Count(got[key], other) != 2 {
			t.Errorf("%s is %s, %v", key, got[key], err)
		}
	}
}
