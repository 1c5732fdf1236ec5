package migrate

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func TestEndedTaskKeepsItsStateAndError(t *testing.T) {
	for _, c := range []struct {
		state swarm.TaskState
		code  int
		text  string
		want  replica.Cause
	}{
		{"complete", 0, "", replica.Completed},
		{"failed", 3, "task: non-zero exit (3)", replica.Crashed},
		{"failed", 137, "task: non-zero exit (137): out of memory", replica.OutOfMemory},
		{"failed", 143, "task: non-zero exit (143): dockerexec: unhealthy container", replica.Unhealthy},
		{"failed", 143, "task: non-zero exit (143): post_start has failed", replica.Aborted},
		{"failed", 0, "post_start has failed", replica.Aborted},
		{"failed", 0, "", replica.Aborted},
		{"failed", 0, "the container was stopped", replica.Signalled},
		{"failed", 0, "the container was removed", replica.Removed},
		{"failed", 127, "starting container failed: no such program", replica.StartFailed},
		{"rejected", 0, "no such image", replica.Rejected},
		{"shutdown", 255, "its host went down", replica.HostDown},
		{"shutdown", 0, "its host is leaving the cluster", replica.HostLeft},
		{"shutdown", 143, "", replica.Shutdown},
	} {
		stored := fmt.Sprintf(`{"state":%q,"exitCode":%d,"err":%q,"started":"2026-01-01T00:00:00Z"}`, c.state, c.code, c.text)
		got, _ := migrateRecords(t, addCausesAndAttempts, map[string]string{"task-status/1": stored})

		var task object.Task
		if err := json.Unmarshal([]byte(got["task-status/1"]), &task.Status); err != nil {
			t.Fatal(err)
		}
		life := task.Life()
		run := life.Latest
		if run.Cause != c.want || run.TaskState() != c.state || run.Err() != c.text || run.Ready.IsZero() {
			t.Errorf("%s has the run %+v, want the cause %s", stored, run, c.want)
		}
		if run.IsExit() != (life.ExitCount == 1) {
			t.Errorf("%s has %d exits", stored, life.ExitCount)
		}
	}
}
