package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/jobs"
	"github.com/minictl/minictl/cmd/internal/pkg/cron"
)

const (
	flagSchedule   = "schedule"
	flagJobTimeout = "job-timeout"
)

// addScheduleFlag gives service create and update their flags for jobs, which are minictl's extensions.
func addScheduleFlag(cmd *cobra.Command, path string) {
	if path == "service create" || path == "service update" {
		cmd.Flags().String(flagSchedule, "", `Run as a job at these times ("0 3 * * *", "CRON_TZ=Europe/Berlin @daily", "@every 15m")`)
		_ = cmd.RegisterFlagCompletionFunc(flagSchedule, complete.None) // fails only for a flag that is missing
		cmd.Flags().String(flagJobTimeout, "", "Stop a job's container that runs longer than this (90s, 1h; 0 for no limit)")
		_ = cmd.RegisterFlagCompletionFunc(flagJobTimeout, complete.None)
	}
}

// scheduleClient adds to docker's commands what they do not know of scheduled jobs.
type scheduleClient struct {
	client.APIClient
	s *dockerCLI
}

// ServiceCreate gives the service its schedule and timeout.
func (c scheduleClient) ServiceCreate(ctx context.Context, o client.ServiceCreateOptions) (r client.ServiceCreateResult, err error) {
	c.setTimeout(&o.Spec)
	c.s.setExclusions(&o.Spec)
	c.s.confinements[o.Spec.Name].Apply(&o.Spec)
	if err = c.schedule(ctx, &o.Spec); err == nil {
		r, err = c.APIClient.ServiceCreate(ctx, o)
	}
	if err == nil {
		c.sayWhen(ctx, o.Spec)
	}
	return r, err
}

// ServiceUpdate gives the service its schedule and timeout.
func (c scheduleClient) ServiceUpdate(
	ctx context.Context, id string, o client.ServiceUpdateOptions,
) (r client.ServiceUpdateResult, err error) {
	c.setTimeout(&o.Spec)
	c.s.setExclusions(&o.Spec)
	c.s.confinements[o.Spec.Name].Apply(&o.Spec)
	if err = c.schedule(ctx, &o.Spec); err == nil {
		r, err = c.APIClient.ServiceUpdate(ctx, id, o)
	}
	if err == nil {
		c.sayWhen(ctx, o.Spec)
	}
	return r, err
}

// schedule sets the label from the flag or a stack's files.
func (c scheduleClient) schedule(ctx context.Context, spec *swarm.ServiceSpec) error {
	text, set := c.s.schedules[spec.Name]
	if f := c.s.cmd.Flags().Lookup(flagSchedule); f != nil && f.Changed {
		text, set = cron.DaysToHours(f.Value.String()), true
	}

	switch {
	case set && text == "":
		return errors.New("the schedule is empty: to suspend a job, scale it to 0")
	case set && spec.Labels == nil:
		spec.Labels = map[string]string{api.LabelSchedule: text}
	case set:
		spec.Labels[api.LabelSchedule] = text
	case !api.Scheduled(spec):
		return nil
	}

	_, err := clusterapi.New(c).Jobs(ctx)
	if errdefs.IsNotFound(err) { // it is Docker's
		return errors.New("this daemon knows no schedules, and would run the service all the time: name one of minictl's with --host or --context")
	}
	return err
}

// setTimeout sets the label of a job's timeout from the flag or a stack's files.
func (c scheduleClient) setTimeout(spec *swarm.ServiceSpec) {
	text, isSet := c.s.timeouts[spec.Name]
	if f := c.s.cmd.Flags().Lookup(flagJobTimeout); f != nil && f.Changed {
		text, isSet = f.Value.String(), true
	}
	if !isSet {
		return
	}

	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[api.LabelTimeout] = text
}

// sayWhen tells why the command starts nothing.
func (c scheduleClient) sayWhen(ctx context.Context, spec swarm.ServiceSpec) {
	if !api.Scheduled(&spec) {
		return
	}

	if j, err := jobCalled(ctx, clusterapi.New(c), spec.Name); err == nil && !j.Paused() {
		fmt.Fprintf(c.s.c.Err, "Next run of %s: %s. `minictl service trigger %[1]s` runs it now.\n", j.Service, j.NextRun(time.Now()))
	}
}

// ServiceList notes the jobs that a table is about to show.
func (c scheduleClient) ServiceList(ctx context.Context, o client.ServiceListOptions) (client.ServiceListResult, error) {
	r, err := c.APIClient.ServiceList(ctx, o)
	if c.s.lists("ls", "services") {
		c.s.noteJobs(r.Items...)
	}
	c.s.found = append(c.s.found, r.Items...)
	return r, err
}

// TaskList does so too. Service ps has looked its services up, and stack ps has only their tasks.
func (c scheduleClient) TaskList(ctx context.Context, o client.TaskListOptions) (client.TaskListResult, error) {
	r, err := c.APIClient.TaskList(ctx, o)
	if !c.s.lists("ps") {
		return r, err
	}

	services := slices.DeleteFunc(c.s.found, func(v swarm.Service) bool { return !o.Filters["service"][v.ID] })
	if len(services) == 0 && slices.ContainsFunc(r.Items, func(t swarm.Task) bool { return t.JobIteration != nil }) {
		all, _ := c.APIClient.ServiceList(ctx, client.ServiceListOptions{Filters: client.Filters{"label": o.Filters["label"]}}) // it is an extra
		services = all.Items
	}
	c.s.noteJobs(services...)
	return r, err
}

// lists reports whether the command is one of the named ones, and prints its default table of services or their tasks.
func (s *dockerCLI) lists(commands ...string) bool {
	if s.cmd == nil || !slices.Contains(commands, s.cmd.Name()) {
		return false
	}

	group, flags, config := s.cmd.Parent().Name(), s.cmd.Flags(), s.c.Config()
	return (group == "service" || group == "stack" && s.cmd.Name() != "ls") &&
		!flags.Changed("format") && !flags.Changed("quiet") && config.ServicesFormat+config.TasksFormat == ""
}

func (s *dockerCLI) noteJobs(services ...swarm.Service) {
	for _, v := range services {
		if api.Scheduled(&v.Spec) && v.JobStatus != nil {
			s.listed = append(s.listed, v.Spec.Name)
		}
	}
}

// showJobs adds the scheduled jobs that were listed to the command's output.
func (s *dockerCLI) showJobs(ctx context.Context) error {
	return jobs.Show(ctx, s.c, s.Client(), s.listed)
}
