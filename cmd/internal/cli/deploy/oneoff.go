package deploy

import (
	"context"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Only deploys some services and touches no other, as compose up -d --no-deps does.
func Only(ctx context.Context, c *console.Console, files composefile.Options, services []string) error {
	_, err := runDeploy(ctx, c, files, options{services: services, noDeps: true, returnWhenReady: true})
	return err
}

// OneOff is a service of the files that compose run needs without a deploy.
type OneOff struct {
	Project *composefile.Project
	Service string
	Build   bool // as --build
	Pull    string
}

// Prepare gets the service's image, its networks, and the volumes that stand for its folders. They are safe from removal while use runs.
func (o OneOff) Prepare(ctx context.Context, c *console.Console, use func(*api.OneOffFiles) error) error {
	d, err := newDeployer(c, options{pull: o.Pull, forceBuild: o.Build})
	if err != nil {
		return err
	}

	return d.withStack(ctx, o.Project.Name, func(ctx context.Context, s *stackState) error {
		files, err := d.prepareOneOff(ctx, o.Project, s, o.Service)
		if err != nil {
			return err
		}
		return use(files)
	})
}

func (d *deployer) prepareOneOff(ctx context.Context, project *composefile.Project, s *stackState, service string) (*api.OneOffFiles, error) {
	site, err := d.resolveSite(project, s)
	if err != nil {
		return nil, err
	}
	app, err := project.Application(site)
	if err != nil {
		return nil, err
	}
	app = project.Select(app, []string{service}, true)

	volumes, err := d.existingVolumes(ctx, s, app.Volumes)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(app.Volumes, func(v composefile.Volume) bool { return v.External && !volumes[v.Name] }); i >= 0 {
		return nil, fmt.Errorf("the external volume %s is on no host: create it with minictl volume create %[1]s", app.Volumes[i].Name)
	}
	if i := slices.IndexFunc(app.Networks, func(n composefile.Network) bool { return n.External && s.network(n.Name) == nil }); i >= 0 {
		return nil, fmt.Errorf("the external network %s does not exist: minictl network create -d overlay %[1]s", app.Networks[i].Name)
	}

	// The image of a service that is deployed is its release's, whatever the folder holds by now.
	builds := slices.ContainsFunc(app.Builds, func(b composefile.Build) bool { return b.Service == app.Services[0].Spec.Name })
	if !builds && !d.forceBuild {
		app.Builds = slices.DeleteFunc(app.Builds, func(b composefile.Build) bool { return s.service(b.Service) != nil })
	}

	var pinned api.ReleaseSpec
	if err := d.claim.hold(ctx, s, needsOf(app)); err != nil {
		return nil, err
	}
	if err := newImageResolver(d, s).pinAll(ctx, app, &pinned); err != nil {
		return nil, err
	}

	files := &api.OneOffFiles{Spec: pinned.Services[0].Spec, Secrets: app.Secrets, Configs: app.Configs}
	app.Secrets, app.Configs = nil, nil // they travel with the request, and so leave nothing behind
	for _, r := range d.missingResources(s, app, volumes) {
		fmt.Fprintln(d.console.Out, "Creating", r.description)
		if err := r.create(ctx); err != nil {
			return nil, err
		}
	}

	for _, note := range app.NotesOn([]string{files.Spec.Name}) {
		fmt.Fprintln(d.console.Out, "Note:", note)
	}
	return files, nil
}
