package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/runtime/container"
)

// A deploy cannot apply everything in the compose files. For example, it cannot change an existing volume's options,
// and it skips services that the command does not select. This file finds such differences. Those that would hide a wrong
// result go to Application.Refusals, and the others to Application.Unapplied, which the deploy prints as warnings.

// reportUnapplied reports the networks, volumes and mounts that would still differ from the files after the deploy.
func reportUnapplied(ctx context.Context, stack *stackState, app *composefile.Application, inspections []*hostInspection) {
	for _, n := range stack.networks {
		app.CompareNetwork(n.Network)
	}

	if running := stack.Running(); running != nil {
		app.LastDeployed = running.Time
		app.LastCommit = strings.TrimSuffix(running.Commit, api.DirtySuffix)
	}

	comparisons := map[string]composefile.HomeComparison{} // by path
	for _, h := range inspections {
		if h.err != nil {
			app.AddUnapplied("cannot tell whether the volumes and mounts on %s are as in the files: %s", h.host, apierror.Sentence(h.err))
			for _, name := range h.volumeNames {
				app.CompareUnseenVolume(h.host, name)
			}
		}
		for _, existing := range h.volumes {
			app.CompareVolume(h.host, existing)
		}
		maps.Copy(comparisons, h.homeMounts)
	}

	for _, service := range app.Services {
		for _, m := range service.HomeMounts {
			app.ReportHomeMount(ctx, m, comparisons[m.Path])
		}
	}
}

// uncheckedData describes what a deploy may miss or lose on the hosts that it could not ask.
func uncheckedData(app *composefile.Application, inspections []*hostInspection) (reasons []string) {
	isWrittenPath := func(m mount.Mount) bool {
		return m.Type == mount.TypeBind && !m.ReadOnly && !container.IsSystemPath(m.Source)
	}
	for _, h := range inspections {
		if h.err == nil {
			continue
		}
		for _, v := range app.Volumes {
			if v.CanSendEdits() && slices.Contains(h.volumeNames, v.Name) {
				reasons = append(reasons, fmt.Sprintf("edits of %s do not arrive while %s does not answer", v.Path, h.host))
			}
		}
		for _, replica := range h.replicas {
			if !h.isDown && slices.ContainsFunc(replica.mounts, isWrittenPath) {
				name := replica.service.Spec.Name
				reasons = append(reasons, fmt.Sprintf("%s does not say whether a new replica of %s would find its data", h.host, name))
			}
		}
	}
	return slices.Compact(reasons)
}

// confirmUnapplied has the user confirm that a command goes on without a part of its job. Unlike a hazard, that is also necessary if
// the command changes nothing. It returns the context that carries the answer.
func (d *deployer) confirmUnapplied(ctx context.Context, stackName string, reasons []string) (_ context.Context, err error) {
	if len(reasons) > 0 && !d.dryRun {
		if ctx, err = d.console.ConfirmStacks(ctx, []string{stackName}, reasons); err != nil {
			return ctx, err
		}
	}
	d.console.Warn(reasons)
	d.unappliedCount += len(reasons)
	return ctx, nil
}

// checkExclusions refuses a path in a service's label api.LabelBackupExclude at which it has no mount.
func (a *deployAttempt) checkExclusions() {
	for name, config := range a.project.Model().Services {
		service := a.request.Spec.Service(a.project.FullName(name))
		if service == nil || slices.Contains(a.request.UnknownImageServices, service.Spec.Name) {
			continue
		}
		var targets []string // a small read-only mount has become a config
		for _, v := range config.Volumes {
			targets = append(targets, v.Target)
		}
		for _, m := range labelcheck.InExclusions(service.Spec, targets) {
			a.app.Refusals = append(a.app.Refusals, "service "+service.Spec.Name+": "+m.Text)
		}
	}
}

// checkRefusals fails if a part of the files cannot be applied. With --no-recreate, the user expects that.
func (a *deployAttempt) checkRefusals(ctx context.Context) error {
	if len(a.app.Refusals) == 0 {
		return nil
	}
	if a.limits.NoRecreate {
		a.app.Unapplied = append(a.app.Unapplied, a.app.Refusals...)
		return nil
	}
	return a.checkDraft(ctx, a.stack.name, a.request, a.app.Refusals)
}

// completedAt returns when a job last completed. It returns the zero time if the service is running or has a schedule.
func (s *stackState) completedAt(name string) (last time.Time) {
	service := s.service(name)
	if service == nil || api.Scheduled(&service.Spec) || slices.ContainsFunc(s.tasksOf(service), api.TaskServes) {
		return last
	}

	for _, task := range s.tasksOf(service) {
		if task.Status.State == swarm.TaskStateComplete && task.Status.Timestamp.After(last) {
			last = task.Status.Timestamp
		}
	}
	return last
}

// reportSkippedServices reports the services that the deploy leaves alone although they differ from the files.
func (a *deployAttempt) reportSkippedServices(ctx context.Context) {
	if err := a.reportExcludedServices(ctx); err != nil {
		for _, name := range a.excludedServices() {
			a.differing = append(a.differing, a.project.FullName(name))
		}
		a.app.AddUnapplied("cannot tell whether the services that this deploy leaves out are as in the files: %s", apierror.Sentence(err))
	}
	if len(a.orphans) > 0 && !a.project.IgnoreOrphans {
		a.app.AddUnapplied("the files no longer have %s: --prune removes them", strings.Join(a.orphans, ", "))
	}
}

// reportExcludedServices reports each of the excludedServices that would change if it were deployed.
func (a *deployAttempt) reportExcludedServices(ctx context.Context) error {
	names := a.excludedServices()
	if len(names) == 0 || a.takeover != nil { // adopt names those services itself
		return nil
	}
	plan, images, err := a.planDryRun(ctx, names)
	if err != nil {
		return err
	}

	for _, name := range names {
		config := a.project.Model().AllServices()[name]
		advice := "name it too, or no service"
		if !slices.Contains(a.project.ServiceNames(), name) {
			advice = "add --profile " + config.Profiles[0]
		}

		fullName := a.project.FullName(name)
		step := stepOf(plan, fullName)
		switch {
		case step.Action != api.ActionKeep && step.Action != api.ActionRestart:
			a.differing = append(a.differing, fullName)
			difference := cmp.Or(strings.Join(step.Why, ", "), "it does not exist")
			a.app.AddUnapplied("%s is left out, and differs from the files (%s): %s", fullName, difference, advice)
		case config.Build != nil && (a.noBuild || images.wouldBuild(step.Image)):
			a.app.AddUnapplied("%s is left out, so its image is not built and may differ from the files: %s", fullName, advice)
		}
	}
	return nil
}

// excludedServices returns the enabled services that the command does not select, and the deployed services whose
// profile is off.
func (a *deployAttempt) excludedServices() (names []string) {
	for _, name := range slices.Sorted(maps.Keys(a.project.Model().AllServices())) {
		fullName := a.project.FullName(name)
		isDeployed := a.stack.service(fullName) != nil
		isEnabled := slices.Contains(a.project.ServiceNames(), name)
		if slices.Contains(a.app.Inactive, fullName) && (isDeployed || isEnabled) {
			names = append(names, name)
		}
	}
	return names
}

// planDryRun asks the daemon how it would deploy only the named services. Nothing is built, pulled or changed.
func (a *deployAttempt) planDryRun(ctx context.Context, names []string) (api.StackPlan, *imageResolver, error) {
	project, err := a.project.With(ctx, names)
	if err != nil {
		return api.StackPlan{}, nil, err
	}
	app, err := project.Application(a.site)
	if err != nil {
		return api.StackPlan{}, nil, err
	}
	a.excludedInputs = slices.Concat(project.Source().Inputs, app.Inputs(draftRelease(a.stack, app).Services))
	const withoutDependencies = true
	app = project.Select(app, names, withoutDependencies)
	if err := a.nameSecrets(ctx, app); err != nil {
		return api.StackPlan{}, nil, err
	}

	// Clear the flags that force changes, so that the plan shows only differences from the files.
	dry := *a.deployer
	dry.dryRun = true
	dry.pull = ""
	dry.forceBuild = false
	dry.renewAnonymous = false
	dry.consent = api.StorageConsent{}

	req := api.StackDeploy{Spec: &api.ReleaseSpec{}, DryRun: true}
	images := newImageResolver(&dry, a.stack)
	images.isProbe = true
	if err := images.pinAll(ctx, app, req.Spec); err != nil {
		return api.StackPlan{}, nil, err
	}
	plan, err := a.cluster.StackDeploy(ctx, a.stack.name, req)
	return plan, images, err
}
