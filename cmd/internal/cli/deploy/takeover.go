package deploy

import (
	"context"
	"errors"
	"slices"
	"time"

	mobyimage "github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

// Takeover is the deploy with which minictl adopt runs a project of Docker's on the same host. It builds and pulls nothing, and leaves
// all bind mounts where they are.
type Takeover struct {
	Project *composefile.Project
	// Services are those to deploy, by their names in the files.
	Services []string
	// Images has the image of each service that Docker has a container of, by the service's full name.
	Images    map[string]TakenImage
	Hostnames []api.ReplicaHostname
	// Networks and Volumes name those that adopt creates before the deploy.
	Networks, Volumes []string
	// Neighbours are the compose projects of which Docker has containers, which includes those that were adopted earlier.
	Neighbours []string
	Timeout    time.Duration
}

// TakenImage is an image that Docker runs.
type TakenImage struct {
	Tag string
	// Image is minictl's copy. For a preview, Docker's own will do.
	Image *mobyimage.InspectResponse
}

// Translate returns all of the project in the cluster's terms, with the names that the deploy gives to anonymous volumes.
func (t *Takeover) Translate(ctx context.Context, c *console.Console) (*composefile.Application, error) {
	d, err := newDeployer(c, options{takeover: t})
	if err != nil {
		return nil, err
	}
	stack, err := d.loadStack(ctx, t.Project.Name)
	if err != nil {
		return nil, err
	}
	a := &deployAttempt{deployer: d, project: t.Project, stack: stack}
	if err := a.translateProject(ctx); err != nil {
		return nil, err
	}

	images := newImageResolver(d, stack)
	release := draftRelease(stack, a.app)
	for _, service := range release.Services {
		if taken, isTaken := t.Images[service.Spec.Name]; isTaken {
			images.recordImageConfig(service.Spec, taken.Image)
		}
	}
	d.volumeBindings = a.site.ExistingData.VolumeBindings
	d.nameAnonymousVolumes(stack, release.Services, images.imageVolumes)
	for i, service := range release.Services {
		a.app.Services[i].Spec = service.Spec
	}
	return a.app, nil
}

// Preview prints the plan that the deploy will have once Docker has stopped, and returns its refusals as an error.
func (t *Takeover) Preview(ctx context.Context, c *console.Console) error {
	return t.run(ctx, c, options{dryRun: true})
}

// Run deploys the project, and waits until the release has succeeded or failed. It does not print the plan again.
func (t *Takeover) Run(ctx context.Context, c *console.Console) error {
	var last lastRollout
	err := t.run(ctx, c, options{hidePlan: true, observer: &last})
	if err != nil && last.rollout != nil && last.rollout.Error != "" {
		return errors.New(last.rollout.Error) // without a deploy's advice, because adopt removes the stack
	}
	return err
}

// lastRollout is an Observer that keeps the latest state of the rollout.
type lastRollout struct{ rollout *api.StackRollout }

// Loaded implements Observer.
func (*lastRollout) Loaded(context.Context, *composefile.Project) error { return nil }

// Progressed implements Observer.
func (l *lastRollout) Progressed(_ context.Context, rollout *api.StackRollout) { l.rollout = rollout }

func (t *Takeover) run(ctx context.Context, c *console.Console, o options) error {
	o.takeover = t
	o.services = t.Services
	o.noDeps = true
	o.noBuild = true
	o.pull = "never"
	o.skipCopy = true // Docker's volumes are the copy
	o.timeout = t.Timeout

	d, err := newDeployer(c, o)
	if err != nil {
		return err
	}
	return d.withStack(t.confirming(ctx), t.Project.Name, func(ctx context.Context, stack *stackState) error {
		for _, name := range t.Networks {
			if d.dryRun && stack.network(name) == nil && t.isExternal(name) {
				stack.networks = append(stack.networks, network.Summary{Network: network.Network{Name: name, Scope: "swarm"}})
			}
		}
		return d.deploy(ctx, t.Project, stack)
	})
}

// confirming allows the project to share data and networks with its neighbours, as it has under Docker.
func (t *Takeover) confirming(ctx context.Context) context.Context {
	return requester.Confirming(ctx, append([]string{t.Project.Name}, t.Neighbours...)...)
}

func (t *Takeover) isExternal(networkName string) bool {
	for _, n := range t.Project.Model().Networks {
		if n.Name == networkName {
			return bool(n.External)
		}
	}
	return true // a network_mode names it
}

// amendRequest adds what adopt brings along to the draft of the request.
func (t *Takeover) amendRequest(a *deployAttempt) {
	host := a.stack.localHostname()
	for _, name := range t.Volumes {
		a.volumeExists[name] = true
		a.request.Seeds[name] = host
	}
	a.request.Hostnames = slices.DeleteFunc(slices.Clone(t.Hostnames), func(h api.ReplicaHostname) bool {
		return a.request.Spec.Service(h.Service) == nil
	})

	// The real deploy keeps the check, and so is refused if Docker has started the project again.
	if a.dryRun {
		remains := a.request.Remains[host]
		remains.Containers = slices.DeleteFunc(remains.Containers, func(c api.ComposeContainer) bool { return c.Docker })
		a.request.Remains[host] = api.Remains{Containers: remains.Containers}
	}
}

// imageOf returns the image that a service takes over, with its pinned reference. The image is nil if there is none. t may be nil.
func (t *Takeover) imageOf(service composefile.Service) (string, *mobyimage.InspectResponse) {
	if t == nil {
		return "", nil
	}
	taken, isTaken := t.Images[service.Spec.Name]
	if !isTaken {
		return "", nil
	}

	// A later deploy keeps a service's image, unless the tag was set after this time.
	img := *taken.Image
	img.Metadata.LastTagTime = time.Now()
	return pinnedRef(taken.Tag, &img), &img
}
