package overview

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

func TestScheduledJobs(t *testing.T) {
	const well = "All is well: no containers running"
	next, failed := time.Unix(1e9, 0), &api.JobRun{Error: "exit 3", Task: "t1"}

	for _, tt := range []struct {
		job  api.ScheduledJob
		want string
	}{
		{api.ScheduledJob{Next: next}, well},
		{api.ScheduledJob{Next: next, Current: &api.JobRun{}, Last: &api.JobRun{}}, well},
		{api.ScheduledJob{Last: failed}, well},
		{api.ScheduledJob{Next: next, Current: &api.JobRun{}, Last: failed}, "1 job has failed|The last run of job dump has failed: exit 3.|t1 says"},
		{api.ScheduledJob{Next: next, Obstacle: "no host"}, "1 job is held up|Job dump is held up: no host."},
	} {
		s := &object.Service{}
		s.Spec.Name = "dump"
		o := (&cluster{status: hosts("a"), services: []servicestatus.Service{{Service: s, Count: servicestatus.Count{Wanted: 1, Schedule: &tt.job}}}}).overview()
		o.cfg.Tail = func(_ context.Context, task string, _ int) string { return task + " says\n" }

		got, findings := o.Health(t.Context())
		for _, f := range findings {
			got = strings.Join(append([]string{got, f.Cause}, f.Log...), "|")
		}
		if got != tt.want {
			t.Errorf("%s\nwant %s", got, tt.want)
		}
	}
}
