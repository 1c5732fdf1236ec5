package migrate

import (
	"encoding/base64"
	"testing"
)

func TestFailureLogsLeaveThePlainText(t *testing.T) {
	stack := func(releaseError, log string) map[string]string {
		progress := `[{"Service":"db"},{"Failure":{"Why":"exit",` + log + `}}]`
		return map[string]string{"stack/shop": `{"Releases":[{"Number":1},{"Error":"shop_web has failed: ` + releaseError + `"}],` +
			`"Rollout":{"Services":` + progress + `,"Undone":` + progress + `}}`}
	}
	got, _ := migrateRecords(t, protectFailureLogs, stack("task: non-zero exit (143): dockerexec: unhealthy container: tulip", `"Log":"tulip"`))
	wantTrees(t, got, stack("its health check failed", `"SealedLog":"`+base64.StdEncoding.EncodeToString([]byte("sealed tulip"))+`"`))
}

func TestHealthChecksOutputLeavesTasks(t *testing.T) {
	status := func(suffix string) map[string]string {
		return map[string]string{"task-status/1": `{"err":"task: non-zero exit (143): dockerexec: unhealthy container` + suffix + `"}`}
	}
	got, _ := migrateRecords(t, protectFailureLogs, status(`: tulip\nrose`))
	wantTrees(t, got, status(""))
}
