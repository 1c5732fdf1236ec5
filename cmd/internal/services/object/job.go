package object

import (
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// Runs is the state of a scheduled job. It is part of the Service, so that one write uses up a time and begins its iteration.
// The API sets Triggered, and the leader writes the rest.
type Runs struct {
	Timer     cron.Timer `json:"timer,omitzero"`
	Triggered bool       `json:"triggered,omitempty"` // a user has asked for a run
	// Active is set from the beginning of an iteration to its end. The job gets tasks only meanwhile.
	Active    bool        `json:"active,omitempty"`
	Last      *api.JobRun `json:"last,omitempty"`
	Succeeded time.Time   `json:"succeeded,omitzero"`
	Wait      RunWait     `json:"wait,omitzero"`
}

// RunWait names the service that a due run waits for. It is empty if the run does not wait.
type RunWait struct {
	Service string    `json:"service"`
	Since   time.Time `json:"since"`
}

// Scheduled reports whether the service is a job with a schedule.
func (s *Service) Scheduled() bool {
	return api.Scheduled(&s.Spec) && (s.Spec.Mode.ReplicatedJob != nil || s.Spec.Mode.GlobalJob != nil)
}

// Paused reports whether the service is a job that is stopped or scaled to 0.
func (s *Service) Paused() bool {
	job := s.Spec.Mode.ReplicatedJob
	return s.Stopped || job != nil && job.TotalCompletions != nil && *job.TotalCompletions == 0
}

// Scheduled reports whether the task belongs to a run of a scheduled job.
func (t *Task) Scheduled() bool { return t.Iteration != nil && t.Labels[api.LabelSchedule] != "" }

// HasTemporaryVolumes reports whether the anonymous volumes of the task's container go with it, even if they hold files.
func (t *Task) HasTemporaryVolumes() bool {
	return hasTemporaryVolumes(t.Rules(), t.Options)
}

// HasTemporaryVolumes is Task.HasTemporaryVolumes for all of a service's tasks.
func (s *Service) HasTemporaryVolumes() bool {
	return hasTemporaryVolumes(s.Rules(), s.Options)
}

func hasTemporaryVolumes(rules replica.Rules, options Options) bool {
	borrowsVolumes := options.Run != nil && len(options.Run.HostConfig.VolumesFrom) > 0 // a deploy cannot name those
	return rules.IsJob && rules.NamesVolumes && !borrowsVolumes
}
