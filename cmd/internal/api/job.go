package api

import (
	"fmt"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/duration"
)

// LabelSchedule on a service makes it a job that runs at the times of a cron expression, and not when it is created or updated.
const LabelSchedule = "io.minictl.schedule"

// KeySchedule stands for LabelSchedule on a service of a compose or stack file.
const KeySchedule = "x-schedule"

// ScheduleMisplaced is the advice for a key that seems to mean KeySchedule.
const ScheduleMisplaced = "the service would run at once: write " + KeySchedule + " directly below the service, beside its image"

// Scheduled reports whether a service has LabelSchedule.
func Scheduled(spec *swarm.ServiceSpec) bool { return spec.Labels[LabelSchedule] != "" }

// LabelTimeout on a job limits how long each of its containers may run.
const LabelTimeout = "io.minictl.timeout"

// KeyTimeout stands for LabelTimeout on a service of a compose or stack file.
const KeyTimeout = "x-timeout"

// JobTimeout returns the duration in LabelTimeout. 0 means that there is no limit.
func JobTimeout(labels map[string]string) (time.Duration, error) {
	text, isSet := labels[LabelTimeout]
	if !isSet {
		return 0, nil
	}

	limit, err := duration.Parse(text)
	if err != nil || limit < 0 {
		return 0, fmt.Errorf("invalid timeout %q: use a duration such as 90s or 1h", text)
	}
	return limit, nil
}

// minPeriodicDelay is a restart delay that nobody would give a server.
const minPeriodicDelay = time.Minute

// Periodic reports whether a task's restart policy stands in for a schedule, so that its exit with code 0 is no failure.
func Periodic(spec swarm.TaskSpec) bool {
	p := spec.RestartPolicy
	return p != nil && p.Condition == swarm.RestartPolicyConditionAny && p.Delay != nil && *p.Delay >= minPeriodicDelay
}

// ScheduledJob is the state of a service with LabelSchedule, and an element of the response of GET /cluster/jobs.
type ScheduledJob struct {
	Service  string // name
	Schedule string
	// Next is in the schedule's zone. It is zero while the job is stopped or scaled to 0, and in the past while
	// the current run delays the next.
	Next      time.Time `json:",omitzero"`
	Current   *JobRun   `json:",omitempty"`
	Last      *JobRun   `json:",omitempty"` // the last run that has ended
	Succeeded time.Time `json:",omitzero"`  // when a run last succeeded
	// WaitsFor names the service that has to be running before the next run, which is due, begins.
	WaitsFor string `json:",omitempty"`
	// Obstacle says why the current run makes no progress, or why the next run does not begin.
	Obstacle string `json:",omitempty"`
}

// JobRun is one run of a scheduled job. Its times are by the leader's clock.
type JobRun struct {
	Number uint64 // its tasks' JobIteration
	Began  time.Time
	Ended  time.Time `json:",omitzero"`
	Error  string    `json:",omitempty"`
	Task   string    `json:",omitempty"` // ID of the task that has failed
}

// JobTriggerResponse is the response of POST /services/{id}/trigger.
type JobTriggerResponse struct {
	Run uint64 // the JobRun.Number that the triggered run will have
}

// Paused reports whether the job is stopped or scaled to 0.
func (j ScheduledJob) Paused() bool { return j.Next.IsZero() }

// Failed reports whether the last run has failed, and the job is not paused.
func (j ScheduledJob) Failed() bool { return !j.Paused() && j.Last != nil && j.Last.Error != "" }

// State says in a word or two what the job does now.
func (j ScheduledJob) State() string {
	switch {
	case j.Obstacle != "":
		return "held up"
	case j.Current != nil:
		return "running"
	case j.Paused():
		return "stopped"
	}
	return "scheduled"
}

// LastRun returns "succeeded 5 hours ago", "failed 5 hours ago" or "none yet".
func (j ScheduledJob) LastRun(now time.Time) string {
	if j.Last == nil {
		return "none yet"
	}
	return j.Last.Result() + " " + strings.ToLower(units.HumanDuration(now.Sub(j.Last.Ended))) + " ago"
}

// NextRun returns the time of the next run, or a few words if there is no such time.
func (j ScheduledJob) NextRun(now time.Time) string {
	switch {
	case j.Paused():
		return "none"
	case j.WaitsFor != "":
		return "when " + j.WaitsFor + " is running"
	case j.Current != nil && j.Next.Before(now):
		return "after the one in progress"
	}
	return ClockTime(j.Next)
}

// Summary returns the last run and the next in one line, with their times.
func (j ScheduledJob) Summary(now time.Time) string {
	text := "next run: " + j.NextRun(now)
	if j.Last != nil {
		text = "last run: " + j.Last.Result() + " at " + ClockTime(j.Last.Ended.In(j.Next.Location())) + "; " + text
	}
	return text
}

// Result returns "succeeded" or "failed" for a run that has ended.
func (r JobRun) Result() string {
	if r.Error != "" {
		return "failed"
	}
	return "succeeded"
}

// ClockTime formats a time of a schedule, with its zone.
func ClockTime(t time.Time) string {
	if _, offset := t.Zone(); offset != 0 {
		return t.Format(time.DateTime + " -07:00")
	}
	return t.Format(time.DateTime) + " UTC"
}

// These labels on a scheduled job drop the times that a later run would otherwise make up for. They have compose's values.
const (
	LabelConcurrency  = LabelSchedule + ".concurrency"
	ConcurrencyForbid = "forbid" // drops a time that comes during a run

	LabelMissedFires = LabelSchedule + ".missed-fires"
	MissedFiresSkip  = "skip" // drops a time that has passed while the cluster was down
)
