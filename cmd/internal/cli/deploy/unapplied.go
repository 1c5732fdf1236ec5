package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// reportUnapplied adds what a plan leaves different from the files to an application's list. What cannot be found out is on it too.
func reportUnapplied(s *stackState, app *composefile.Application, p api.StackPlan, surveys []*hostInspection) {
	for _, n := range s.networks {
		app.CompareNetwork(n.Network)
	}
	for _, v := range surveys {
		v.reportUnapplied(app, p)
	}

	for _, v := range app.Services {
		if ended := s.completedAt(v.Spec.Name); !ended.IsZero() && stepOf(p, v.Spec.Name).Action == api.ActionKeep {
			app.CompareRun(v, ended)
		}
	}
}

// completedAt returns when a one-shot service has last completed, or the zero time if it runs, or will by its schedule.
func (s *stackState) completedAt(name string) (last time.Time) {
	there := s.service(name)
	if there == nil || api.Scheduled(&there.Spec) || slices.ContainsFunc(s.tasksOf(there), isRunning) {
		return last
	}

	for _, t := range s.tasksOf(there) {
		if t.Status.State == swarm.TaskStateComplete && t.Status.Timestamp.After(last) {
			last = t.Status.Timestamp
		}
	}
	return last
}

// reportExcludedServices plans the services that exist under a profile that is off, and those that the command does not name.
func (d *deployer) reportExcludedServices(ctx context.Context, project *composefile.Project, site composefile.Site, s *stackState, app *composefile.Application) error {
	var names []string
	for _, name := range slices.Sorted(maps.Keys(project.Model().AllServices())) {
		full := project.FullName(name)
		if slices.Contains(app.Inactive, full) && (s.service(full) != nil || slices.Contains(project.ServiceNames(), name)) {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	whole, err := project.With(ctx, names)
	if err != nil {
		return err
	}
	all, err := whole.Application(site)
	if err != nil {
		return err
	}

	dry := *d
	dry.dryRun, dry.pull, dry.forceBuild = true, "", false
	dry.renewAnonymous, dry.switchStorage = false, false
	req := api.StackDeploy{Spec: &api.ReleaseSpec{}, DryRun: true}
	images := newImageResolver(&dry, s)
	if err := images.pinAll(ctx, whole.Select(all, names, true), req.Spec); err != nil {
		return err
	}
	plan, err := d.cluster.StackDeploy(ctx, s.name, req)
	if err != nil {
		return err
	}

	for _, name := range names {
		v, full := project.Model().AllServices()[name], project.FullName(name)
		how := "name it too, or no service"
		if !slices.Contains(project.ServiceNames(), name) {
			how = "add --profile " + v.Profiles[0]
		}

		if st := stepOf(plan, full); st.Action != api.ActionKeep && st.Action != api.ActionRestart {
			app.Omit("%s is left out, and differs from the files (%s): %s", full, cmp.Or(strings.Join(st.Why, ", "), "it does not exist"), how)
		} else if v.Build != nil && (d.noBuild || images.wouldBuild(st.Image)) {
			app.Omit("%s is left out, so its image is not built and may differ from the files: %s", full, how)
		}
	}
	return nil
}

func stepOf(p api.StackPlan, service string) api.PlanStep {
	if st := find(p.Steps, func(st *api.PlanStep) bool { return st.Service == service }); st != nil {
		return *st
	}
	return api.PlanStep{Action: api.ActionKeep}
}

// reportUnapplied adds to what is not applied.
func (v *hostInspection) reportUnapplied(app *composefile.Application, p api.StackPlan) {
	if v.err != nil {
		app.Omit("cannot tell whether the volumes and mounts on %s are as in the files: %s", v.host, apierror.Sentence(v.err))
	}
	for _, there := range v.volumes {
		app.CompareVolume(v.host, there)
	}
	for _, r := range v.replicas {
		if !stepOf(p, r.service.Spec.Name).Renews {
			app.CompareMounts(r.service, v.host, r.replaced)
		}
	}
}

// resultMessage returns a deploy's last sentence, which does not hide what it has left different from the files.
func resultMessage(stack string, changed bool, unapplied int) string {
	state := "is deployed"
	switch {
	case changed:
	case unapplied == 0:
		state = "is up to date"
	default:
		state = "is unchanged"
	}
	return stack + " " + state + "." + unappliedReminder(unapplied)
}

func unappliedReminder(unapplied int) string {
	switch unapplied {
	case 0:
		return ""
	case 1:
		return " Not all in its files is applied: see the warning above."
	}
	return fmt.Sprintf(" Not all in its files is applied: see the %d warnings above.", unapplied)
}
