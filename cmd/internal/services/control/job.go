package control

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

// normaliseSchedule makes a job of a service with a schedule, so that the label is all that a client must send. As in cron, a run
// that fails is not repeated unless the spec asks for that.
func normaliseSchedule(s *swarm.ServiceSpec) error {
	text, has := s.Labels[api.LabelSchedule]
	if !has {
		return nil
	}
	if _, err := cron.Parse(text); err != nil {
		return invalid("service %s: %v", s.Name, err)
	}

	if r := s.Mode.Replicated; r != nil {
		s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: new(max(*r.Replicas, 1)), TotalCompletions: r.Replicas}}
	} else if s.Mode.Global != nil {
		s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}}
	}
	if job := s.Mode.ReplicatedJob; job != nil && *job.MaxConcurrent == 0 { // docker's client copies --replicas 0 there
		job.MaxConcurrent = new(uint64(1))
	}

	s.TaskTemplate.RestartPolicy = cmp.Or(s.TaskTemplate.RestartPolicy, &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone})
	return nil
}

// checkJob refuses an invalid timeout.
func checkJob(s *swarm.ServiceSpec) error {
	if _, err := api.JobTimeout(s.Labels); err != nil && isJob(s) {
		return invalid("service %s: %v", s.Name, err)
	}
	return nil
}

// job adds the warning about a timeout that has no effect.
func (n *notes) job(s *swarm.ServiceSpec) {
	n.add(!isJob(s) && s.Labels[api.LabelTimeout] != "", "its timeout is ignored: only a job has one")
}

// scheduleStatus returns the update status of a scheduled job. Docker's clients wait for a job's run unless its update has completed,
// and they show the message.
func scheduleStatus(s *object.Service) *swarm.UpdateStatus {
	now := time.Now()
	text := servicestatus.Job(s, now).Summary(now)
	return &swarm.UpdateStatus{State: swarm.UpdateStateCompleted, StartedAt: &s.Updated, CompletedAt: &s.Updated, Message: text}
}

// JobList lists the scheduled jobs by name.
func (c Reporter) JobList(ctx context.Context) (out []api.ScheduledJob, err error) {
	services, err := serviceKind.all(ctx, c.records(), false)
	if err != nil {
		return nil, err
	}

	counts, err := c.count(ctx, slices.DeleteFunc(services, func(s *object.Service) bool { return !s.Scheduled() }))
	for _, s := range counts {
		out = append(out, *s.Schedule)
	}
	slices.SortFunc(out, func(a, b api.ScheduledJob) int { return cmp.Compare(a.Service, b.Service) })
	return out, err
}

// ServiceTrigger asks the leader to run a scheduled job now, or after the run in progress.
func (c *Control) ServiceTrigger(ctx context.Context, ref string) (res api.JobTriggerResponse, err error) {
	s, err := serviceKind.one(ctx, c.records(), ref)
	if err != nil {
		return res, err
	}

	name := s.Spec.Name
	_, err = c.records().commit(ctx, "trigger service "+name, func(ctx context.Context, _ bool) (store.Txn, error) {
		now, err := serviceKind.one(ctx, c.records(), s.ID)
		switch {
		case err != nil:
			return store.Txn{}, err
		case !now.Scheduled():
			return store.Txn{}, invalid("service %s has no schedule: `minictl service update --force %[1]s` starts it anew", name)
		case now.Stopped:
			return store.Txn{}, invalid("service %s is stopped: start it first, with `minictl compose start`", name)
		case now.Paused():
			return store.Txn{}, invalid("service %s is scaled to 0: run `minictl service scale %[1]s=1` first", name)
		}

		asked := *now
		asked.Runs.Triggered, res.Run = true, now.Job.JobIteration.Index+1
		op, err := object.Put(object.KeyService+s.ID, &asked)
		return store.Txn{If: []store.Cond{{Key: op.Key, Rev: now.Rev}}, Then: []store.Op{op}}, err
	})
	return res, err
}
