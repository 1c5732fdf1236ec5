package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Only deploys the given services and no others, like compose up -d --no-deps.
func Only(ctx context.Context, c *console.Console, files composefile.Options, services []string) error {
	return runDeploy(ctx, c, files, options{services: services, noDeps: true, returnWhenReady: true})
}

// OneOff describes a service that compose run starts as a one-off container, without deploying the service.
type OneOff struct {
	Project *composefile.Project
	Service string
	Build   bool   // --build
	Pull    string // --pull
}

// Prepare builds or pulls the service's image, creates its networks and the volumes that hold copies of project folders,
// and then calls use with the service's spec. These objects are protected from pruning until use returns.
func (o OneOff) Prepare(ctx context.Context, c *console.Console, use func(*api.OneOffFiles) error) error {
	d, err := newDeployer(c, options{pull: o.Pull, forceBuild: o.Build})
	if err != nil {
		return err
	}

	return d.withStack(ctx, o.Project.Name, func(ctx context.Context, stack *stackState) error {
		files, err := d.prepareOneOff(ctx, o.Project, stack, o.Service)
		if err != nil {
			return err
		}
		return use(files)
	})
}

func (d *deployer) prepareOneOff(
	ctx context.Context, project *composefile.Project, stack *stackState, service string,
) (*api.OneOffFiles, error) {
	_, app, err := d.translate(ctx, project, stack)
	if err != nil {
		return nil, err
	}
	const withoutDependencies = true
	app = project.Select(app, []string{service}, withoutDependencies)
	app.Services = app.Services[len(app.Services)-1:] // as in compose, a one-off has no pre_start hooks
	if err := cmp.Or(project.CheckOverridden(ctx), project.CheckUnset(ctx, app, nil, nil)); err != nil {
		return nil, err
	}
	chooseDockerSockets(stack, app)
	if err := d.nameSecrets(ctx, app); err != nil {
		return nil, err
	}

	volumeExists, err := d.existingVolumes(ctx, stack, app.Volumes)
	if err != nil {
		return nil, err
	}
	if err := checkExternalResources(stack, app, volumeExists); err != nil {
		return nil, err
	}

	hasOwnBuild := slices.ContainsFunc(app.Builds, func(b composefile.Build) bool { return b.Service == app.Services[0].Spec.Name })
	if !hasOwnBuild && !d.forceBuild {
		// The image may be one that another service builds. If that service is deployed, use the deployed image,
		// whatever the project's folder holds by now.
		app.Builds = slices.DeleteFunc(app.Builds, func(b composefile.Build) bool { return stack.service(b.Service) != nil })
	}

	// The claim is a lease on the stack. It keeps deploys out, and protects the images and volumes from pruning.
	if err := d.claim.hold(ctx, stack, needsOf(app)); err != nil {
		return nil, err
	}
	var pinned api.ReleaseSpec
	if err := newImageResolver(d, stack).pinAll(ctx, app, &pinned); err != nil {
		return nil, err
	}

	// Secrets and configs are sent with the request instead of being created, so that the run leaves none behind.
	files := &api.OneOffFiles{Spec: pinned.Services[0].Spec, Secrets: app.Secrets, Configs: app.Configs}
	app.Secrets = nil
	app.Configs = nil
	resources := d.missingResources(stack, app, volumeExists)
	for _, resource := range resources {
		fmt.Fprintln(d.console.Out, "Creating", resource.description)
	}
	if err := d.createResources(ctx, stack, resources); err != nil {
		return nil, err
	}

	for _, note := range app.NotesOn([]string{files.Spec.Name}) {
		fmt.Fprintln(d.console.Out, "Note:", note)
	}
	return files, nil
}

// checkExternalResources returns an error for the first external volume or network that does not exist.
func checkExternalResources(stack *stackState, app *composefile.Application, volumeExists map[string]bool) error {
	for _, v := range app.Volumes {
		if v.External && !volumeExists[v.Name] {
			return fmt.Errorf("the external volume %s is on no host: create it with minictl volume create %[1]s", v.Name)
		}
	}
	for _, n := range app.Networks {
		if n.External && stack.network(n.Name) == nil {
			return fmt.Errorf("the external network %s does not exist: minictl network create -d overlay %[1]s", n.Name)
		}
	}
	return nil
}
