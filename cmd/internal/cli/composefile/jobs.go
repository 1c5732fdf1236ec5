package composefile

import (
	"cmp"
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
)

// convertJobs replaces each entry of the compose file's top-level key jobs with a service that runs to completion. A
// job outside the active profiles becomes a disabled service.
func (p *Project) convertJobs(model *types.Project) {
	jobs := model.AllJobs()
	isAwaited := awaitedJobs(model)
	if model.DisabledServices == nil {
		model.DisabledServices = types.Services{}
	}
	if model.Services == nil {
		model.Services = types.Services{}
	}

	for name, job := range sorted(jobs) {
		refuse := func(key, text string) { p.problems = append(p.problems, problem{[]string{"jobs", name, key}, text}) }
		s := types.ServiceConfig{
			Name: name, Profiles: job.Profiles, ContainerSpec: job.ContainerSpec, WorkloadSpec: job.WorkloadSpec, Extensions: job.Extensions,
			Deploy: &types.DeployConfig{Mode: "replicated-job"},
		}

		switch schedules := value(job.Triggers).Schedule; {
		case len(schedules) > 1:
			refuse("triggers", `a job has one schedule: list the times, as in "0 3,15 * * *", or add a second job`)
		case len(schedules) == 1:
			s.Deploy.Labels = scheduleLabels(schedules[0])
			if _, err := cron.Parse(s.Deploy.Labels[api.LabelSchedule]); err != nil {
				refuse("triggers", err.Error())
				s.Deploy.Labels = nil // avoids a second error for the same schedule
			}
		case !isAwaited[name]:
			s.SetScale(0) // a manual job: a deploy only provides its image, for compose run
		}

		for other := range sorted(job.DependsOn) {
			if _, isJob := jobs[other]; isJob && !isAwaited[other] {
				refuse("depends_on", "a run does not start another job, such as "+other+": run both commands in one job")
			}
		}

		if _, isActive := model.Jobs[name]; isActive {
			model.Services[name] = s
		} else {
			model.DisabledServices[name] = s
		}
	}

	p.jobs = jobs
	model.Jobs = nil
	model.DisabledJobs = nil
}

// awaitedJobs returns the jobs that a deploy runs: each job that a service depends on, directly or through other jobs.
func awaitedJobs(model *types.Project) map[string]bool {
	jobs := model.AllJobs()
	isAwaited := map[string]bool{}

	var visit func(dependencies types.DependsOnConfig)
	visit = func(dependencies types.DependsOnConfig) {
		for name := range dependencies {
			if job, isJob := jobs[name]; isJob && !isAwaited[name] {
				isAwaited[name] = true
				visit(job.DependsOn)
			}
		}
	}
	for _, s := range model.Services {
		visit(s.DependsOn)
	}
	return isAwaited
}

// scheduleLabels returns the service labels that make the cluster run a job on a schedule. By default, a run that is
// due during another is dropped, and one run makes up for all that were missed while the cluster was down.
func scheduleLabels(schedule types.ScheduleConfig) types.Labels {
	text := cron.DaysToHours(schedule.Cron) // so that "@every 1d" and "@every 24h" are the same job
	if schedule.Timezone != "" {
		text = "CRON_TZ=" + schedule.Timezone + " " + text
	}
	return types.Labels{
		api.LabelSchedule:    text,
		api.LabelConcurrency: cmp.Or(schedule.Concurrency, api.ConcurrencyForbid),
		api.LabelMissedFires: cmp.Or(schedule.MissedFires, "one"),
	}
}

// CheckManualRun refuses to run a job whose triggers forbid that.
func (p *Project) CheckManualRun(name string) error {
	if manual := value(p.jobs[name].Triggers).Manual; manual != nil && !*manual {
		return fmt.Errorf("job %s cannot be run by hand, because it has triggers.manual: false", name)
	}
	return nil
}
