package deploy

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// A project's services run on one host. The cluster says which, unless the project needs its home or the user has chosen that.

// translate returns a project's site, and what its files mean there.
func (d *deployer) translate(
	ctx context.Context, project *composefile.Project, stack *stackState,
) (composefile.Site, *composefile.Application, error) {
	site, err := d.resolveSite(project, stack)
	if err != nil {
		return site, nil, err
	}
	app, err := project.Application(site)
	if err != nil || site.Host != "" {
		return site, app, err
	}

	isFirstDeploy := stack.Current() == nil
	switch {
	case isFirstDeploy && app.NeedsHome:
		site.Host = site.Home
		return site, app, nil
	case !isFirstDeploy && !app.AssumesHost:
		return site, app, nil
	}

	host, err := d.askForHost(ctx, stack, app)
	if err != nil {
		return site, nil, err
	}
	site.Host = cmp.Or(host, site.Home)
	if app.AssumesHost && site.Host != site.Home {
		app, err = project.Application(site)
	}
	return site, app, err
}

// askForHost returns the project's host, or "" if no host takes replicas.
func (d *deployer) askForHost(ctx context.Context, stack *stackState, app *composefile.Application) (string, error) {
	req := api.StackHostRequest{Builder: stack.localNodeID}
	for _, service := range app.Services {
		spec := service.Spec
		if service.AtHome { // its constraint only stands in for the answer
			spec = api.CloneSpec(spec)
			spec.TaskTemplate.Placement.Constraints = nil
		}
		req.Services = append(req.Services, spec)
	}

	if stack.Current() == nil && !d.dryRun {
		// The claim records the choice, so that other new projects count this one while its images are built.
		if err := d.claim.hold(ctx, stack, api.DeployNeeds{}); err != nil {
			return "", err
		}
		req.Token = d.claim.request.Token
	}
	response, err := d.cluster.StackHost(ctx, stack.name, req)
	return response.Host, err
}

// servicesToBringHome returns the services that --home moves although their specs stay: those that run elsewhere, and that neither
// data nor constraints keep there.
func (a *deployAttempt) servicesToBringHome() (names []string) {
	home := a.stack.node(a.home)
	if home.Status.State != swarm.NodeStateReady || home.Spec.Availability != swarm.NodeAvailabilityActive {
		return nil
	}

	for _, desired := range a.app.Services {
		spec := desired.Spec
		service := a.stack.service(spec.Name)
		hasData := slices.ContainsFunc(a.stack.bindings, func(b api.Binding) bool { return b.Service == spec.Name && b.Status == api.Bound })
		isPlaced := len(spec.TaskTemplate.Placement.Constraints) > 0 || spec.Labels[api.LabelSpread] == "true"
		if service == nil || spec.Mode.Replicated == nil || hasData || isPlaced {
			continue
		}

		running := slices.DeleteFunc(a.stack.tasksOf(service), func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
		if len(running) > 0 && !slices.ContainsFunc(running, func(t swarm.Task) bool { return t.NodeID == home.ID }) {
			names = append(names, spec.Name)
		}
	}
	return names
}
