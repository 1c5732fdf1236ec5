package docker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

const labelDependsOn = "com.docker.compose.depends_on"

// Inventory is all that Docker has.
type Inventory struct {
	Root       string
	Containers []Container                       // by project, service and slot
	Images     map[string]*image.InspectResponse // those of the containers, by ID
	Volumes    map[string]volume.Volume
	Networks   map[string]network.Summary
}

// Container is one of Docker's containers. Its Project is empty unless docker compose up has made it.
type Container struct {
	adoption.Container
	Details container.InspectResponse
	Files   Files
	// Unreadable is set if the container or its image cannot be inspected. Details then has only its labels, mounts and networks' names.
	Unreadable error
}

// Inventory reads what the engine has.
func (e *Engine) Inventory(ctx context.Context) (*Inventory, error) {
	inv := &Inventory{Root: e.Root, Images: map[string]*image.InspectResponse{}, Volumes: map[string]volume.Volume{}}
	if err := e.addContainers(ctx, inv); err != nil {
		return nil, err
	}
	inv.FindFiles(os.DirFS("/"))

	volumes, err := e.client.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, wrap("list Docker's volumes", err)
	}
	for _, v := range volumes.Items {
		inv.Volumes[v.Name] = v
	}

	inv.Networks, err = e.listNetworks(ctx)
	return inv, err
}

// addContainers adds the containers and their images. One that cannot be read must not stop the projects that it has no part in.
func (e *Engine) addContainers(ctx context.Context, inv *Inventory) error {
	list, err := e.listContainers(ctx, true)
	if err != nil {
		return err
	}

	var details []container.InspectResponse
	unreadable := map[string]error{} // by ID
	for _, listed := range list {
		found, err := e.client.ContainerInspect(ctx, listed.ID, client.ContainerInspectOptions{Size: true})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err == nil {
			err = e.addImage(ctx, inv, found.Container.Image)
		}

		switch {
		case err == nil:
			details = append(details, found.Container)
		case ctx.Err() != nil || client.IsErrConnectionFailed(err):
			return wrap("inspect Docker's container "+listed.ID, err)
		default:
			details = append(details, listed.outline())
			unreadable[listed.ID] = err
		}
	}

	inv.Containers = Describe(details)
	for i, c := range inv.Containers {
		inv.Containers[i].Unreadable = unreadable[c.ID]
	}
	return nil
}

func (e *Engine) addImage(ctx context.Context, inv *Inventory, id string) error {
	if inv.Images[id] != nil {
		return nil
	}
	found, err := e.client.ImageInspect(ctx, id)
	if errdefs.IsNotFound(err) { // the plan reports it
		return nil
	}
	if err == nil {
		inv.Images[id] = &found.InspectResponse
	}
	return err
}

// CheckReadable returns an error if one of the containers of some projects is unreadable.
func (inv *Inventory) CheckReadable(projects ...string) error {
	for _, c := range inv.Of(projects...) {
		if c.Unreadable != nil {
			return fmt.Errorf("what Docker says of %s or its image cannot be read: %w\nTo see it:\n    docker inspect %[1]s", c.Name, c.Unreadable)
		}
	}
	return nil
}

// Describe returns containers in the order of an Inventory. Compose's numbers may have gaps, so the slots are counted anew.
func Describe(details []container.InspectResponse) (all []Container) {
	for _, d := range details {
		c := Container{Details: d, Container: adoption.Container{
			ID:         d.ID,
			Name:       strings.TrimPrefix(d.Name, "/"),
			Runs:       d.State.Running && !d.State.Restarting,
			Restarting: d.State.Restarting,
			StartedAt:  d.State.StartedAt,
			Restart:    string(d.HostConfig.RestartPolicy.Name),
			MaxRetries: d.HostConfig.RestartPolicy.MaximumRetryCount,
		}}
		project := d.Config.Labels[api.LabelComposeProject]
		if parsed, isFromCompose := api.ParseComposeContainer(project, d.Name, d.Config.Labels, nil); isFromCompose {
			c.Project = project
			c.Service = parsed.Service
			c.Slot = parsed.Number
			c.DependsOn = parseDependencies(d.Config.Labels[labelDependsOn])
		}
		all = append(all, c)
	}

	slices.SortFunc(all, func(a, b Container) int {
		return cmp.Or(cmp.Compare(a.Project, b.Project), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), cmp.Compare(a.Name, b.Name))
	})
	for i := range all {
		all[i].Slot = 1
		if i > 0 && all[i].Project == all[i-1].Project && all[i].Service == all[i-1].Service {
			all[i].Slot = all[i-1].Slot + 1
		}
	}
	return all
}

// parseDependencies reads a list such as "db:service_healthy:false,cache:service_started:false".
func parseDependencies(label string) map[string]string {
	conditions := map[string]string{}
	for entry := range strings.SplitSeq(label, ",") {
		service, rest, _ := strings.Cut(entry, ":")
		if service != "" {
			conditions[service], _, _ = strings.Cut(rest, ":")
		}
	}
	return conditions
}

// Of returns the containers of some projects.
func (inv *Inventory) Of(projects ...string) []Container {
	return xslices.Filter(inv.Containers, func(c Container) bool { return slices.Contains(projects, c.Project) })
}

// Projects returns the sorted names of the projects that have a container.
func (inv *Inventory) Projects() (names []string) {
	for _, c := range inv.Containers {
		if c.Project != "" {
			names = append(names, c.Project)
		}
	}
	return slices.Compact(names)
}

// RunningProjects returns the sorted names of the projects of which a container runs.
func (inv *Inventory) RunningProjects() (names []string) {
	for _, c := range inv.Containers {
		if c.Project != "" && c.Runs {
			names = append(names, c.Project)
		}
	}
	return slices.Compact(names)
}

// Networks returns the sorted names of the container's networks, without those that every engine has.
func (c Container) Networks() (names []string) {
	if c.Details.NetworkSettings == nil {
		return nil
	}
	for name := range c.Details.NetworkSettings.Networks {
		if name != network.NetworkBridge && name != network.NetworkHost && name != network.NetworkNone {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// Volumes returns the container's mounts of volumes, sorted by their targets.
func (c Container) Volumes() []container.MountPoint {
	mounts := xslices.Filter(c.Details.Mounts, func(m container.MountPoint) bool { return m.Name != "" })
	slices.SortFunc(mounts, func(a, b container.MountPoint) int { return cmp.Compare(a.Destination, b.Destination) })
	return mounts
}

// HasDockersSocket reports whether the container mounts a socket of that name.
func (c Container) HasDockersSocket() bool {
	return slices.ContainsFunc(c.Details.Mounts, func(m container.MountPoint) bool { return strings.HasSuffix(m.Source, "/docker.sock") })
}

// HasStarted reports whether the container has ever run.
func (c Container) HasStarted() bool {
	return c.StartedAt != "" && !strings.HasPrefix(c.StartedAt, "0001-")
}
