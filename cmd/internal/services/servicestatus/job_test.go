package servicestatus

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestScheduledJob(t *testing.T) {
	for _, tt := range []struct {
		active          bool
		next            time.Duration
		tasks, obstacle string
	}{
		{false, time.Hour, "", ""},
		{false, time.Hour, "0 up shutdown failed job oom", ""},
		{false, -time.Hour, "", "no leader has begun"},
		{true, time.Hour, "0 up ready preparing job", ""},
		{true, time.Hour, "0 self complete running job", ""}, // it has just exited
		{true, -time.Minute, "0 up complete running job", ""},
		{true, -time.Hour, "0 up complete running job", "has not ended"},
		{true, time.Hour, "0 dead complete running job", "minictl node rm dead"},
		{true, time.Hour, "0 - complete pending job data", "its volume is away"},
		{true, time.Hour, "0 up shutdown failed job oom, 0 up ready ready job", "oom"},
	} {
		for _, mode := range []swarm.ServiceMode{
			{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: new(uint64(1)), TotalCompletions: new(uint64(1))}},
			{GlobalJob: &swarm.GlobalJob{}},
		} {
			f := facts()
			s := &object.Service{Job: &swarm.JobStatus{}}
			s.Spec.Mode, s.Spec.Labels = mode, map[string]string{api.LabelSchedule: "@daily"}
			s.Runs = object.Runs{Active: tt.active, Timer: cron.Timer{Schedule: "@daily", Next: f.Now.Add(tt.next)}}

			all, tasks := []*object.Service{s}, parse(f, tt.tasks)
			for _, task := range tasks {
				if task.Node == "" && mode.GlobalJob != nil {
					task.For = "up"
				}
			}

			c := f.Services(all, tasks)[0]
			if got := c.Schedule.Obstacle; !strings.Contains(got, tt.obstacle) || tt.obstacle == "" && got != "" || !tt.active && !c.HasAllReplicas() {
				t.Errorf("%+v: got %q, %+v", tt, got, c.Count)
			}
			if p := f.Progress(all, tasks)[0]; !p.HasAllReplicas() || p.Stopped {
				t.Errorf("%+v: a deploy would wait for %+v", tt, p)
			}
		}
	}
}

func TestRestartDelayAsSchedule(t *testing.T) {
	for _, tt := range []struct {
		delay time.Duration
		tasks string
		want  State
	}{
		{24 * time.Hour, "1 up running complete", Completed},
		{24 * time.Hour, "1 up shutdown complete, 1 up ready ready", Completed},
		{24 * time.Hour, "1 up shutdown complete, 1 up running starting", Starting},
		{24 * time.Hour, "1 up shutdown complete, 1 - ready pending full", Waiting},
		{24 * time.Hour, "1 up shutdown failed oom, 1 up ready ready", Failing},
		{5 * time.Second, "1 up shutdown complete, 1 up ready ready", Failing},
	} {
		f := facts()
		tasks := parse(f, tt.tasks)
		for _, task := range tasks {
			task.Delay, task.Spec.RestartPolicy = tt.delay, &swarm.RestartPolicy{Condition: "any", Delay: &tt.delay}
		}

		if got := f.Services([]*object.Service{{Spec: twoReplicas()}}, tasks)[0].Replicas[0].State; got != tt.want {
			t.Errorf("%+v: got %s", tt, got)
		}
	}
}
