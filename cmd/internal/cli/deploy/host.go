package deploy

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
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

// hostsAgainstHome returns the hosts with the project's data if none of it is on the host that --home names. The project then stays
// with its data; see package projecthost.
func (a *deployAttempt) hostsAgainstHome() (hosts []string) {
	for _, desired := range a.app.Services {
		spec := desired.Spec
		for _, b := range a.stack.bindings {
			if b.Service == spec.Name && b.Status == api.Bound && !isPlaced(spec) {
				hosts = append(hosts, b.Node)
			}
		}
	}
	if a.home == "" || slices.Contains(hosts, a.site.Home) {
		return nil
	}
	return xslices.SortedUnique(hosts)
}

// isPlaced reports whether something other than its project decides where a service runs.
func isPlaced(spec swarm.ServiceSpec) bool {
	isGlobal := spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
	return isGlobal || len(spec.TaskTemplate.Placement.Constraints) > 0 || spec.Labels[api.LabelSpread] == "true"
}

// joinsAnotherStack reports whether a service shares a namespace of a service that is not the stack's, and so runs beside that.
func (a *deployAttempt) joinsAnotherStack(spec swarm.ServiceSpec) bool {
	options, _ := api.RunOptionsOf(spec.TaskTemplate) // the translation has written them
	h := options.HostConfig
	return slices.ContainsFunc([]string{string(h.NetworkMode), string(h.PidMode), string(h.IpcMode)}, func(mode string) bool {
		name, isService := strings.CutPrefix(mode, "service:")
		lender := a.stack.service(name)
		return isService && lender != nil && lender.Spec.Labels[api.LabelStack] != a.stack.name
	})
}

// bringHome has the release recreate the services that --home moves although their specs stay. It does not if none of them would get
// there, as for lack of room, because every such deploy would restart them in vain.
func (a *deployAttempt) bringHome(ctx context.Context) error {
	names := a.servicesToBringHome()
	if len(names) == 0 {
		return nil
	}

	request := a.request
	request.Recreate = slices.Concat(request.Recreate, names)
	plan, err := a.plan(ctx, a.stack.name, request)
	if err == nil && plan.Host == a.site.Home {
		a.request = request
	}
	return err
}

func takesReplicas(node swarm.Node) bool {
	return node.Status.State == swarm.NodeStateReady && node.Spec.Availability == swarm.NodeAvailabilityActive
}

// servicesToBringHome returns the services that run on another host than --home names, and that neither data nor constraints keep there.
func (a *deployAttempt) servicesToBringHome() (names []string) {
	home := a.stack.node(a.home)
	if !takesReplicas(home) || len(a.hostsAgainstHome()) > 0 {
		return nil
	}

	for _, desired := range a.app.Services {
		spec := desired.Spec
		service := a.stack.service(spec.Name)
		hasData := slices.ContainsFunc(a.stack.bindings, func(b api.Binding) bool { return b.Service == spec.Name && b.Status == api.Bound })
		if service == nil || spec.Mode.Replicated == nil || hasData || isPlaced(spec) || a.joinsAnotherStack(spec) {
			continue
		}

		running := slices.DeleteFunc(a.stack.tasksOf(service), func(t swarm.Task) bool { return t.Status.State != swarm.TaskStateRunning })
		if len(running) > 0 && !slices.ContainsFunc(running, func(t swarm.Task) bool { return t.NodeID == home.ID }) {
			names = append(names, spec.Name)
		}
	}
	return names
}
