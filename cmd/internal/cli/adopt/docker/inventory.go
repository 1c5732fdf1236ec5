package docker

import (
	"cmp"
	"context"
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

// The labels in which docker compose records how it was run.
const (
	LabelConfigFiles = "com.docker.compose.project.config_files"
	LabelWorkingDir  = "com.docker.compose.project.working_dir"
	LabelEnvFiles    = "com.docker.compose.project.environment_file"
	labelDependsOn   = "com.docker.compose.depends_on"
)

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
}

// Inventory reads what the engine has.
func (e *Engine) Inventory(ctx context.Context) (*Inventory, error) {
	inv := &Inventory{
		Root:     e.Root,
		Images:   map[string]*image.InspectResponse{},
		Volumes:  map[string]volume.Volume{},
		Networks: map[string]network.Summary{},
	}
	details, err := e.inspectContainers(ctx)
	if err != nil {
		return nil, err
	}
	inv.Containers = Describe(details)

	for _, c := range details {
		found, err := e.client.ImageInspect(ctx, c.Image)
		if errdefs.IsNotFound(err) { // the plan reports it
			continue
		}
		if err != nil {
			return nil, wrap("inspect Docker's image "+c.Config.Image, err)
		}
		inv.Images[c.Image] = &found.InspectResponse
	}

	volumes, err := e.client.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, wrap("list Docker's volumes", err)
	}
	for _, v := range volumes.Items {
		inv.Volumes[v.Name] = v
	}

	networks, err := e.client.NetworkList(ctx, client.NetworkListOptions{})
	for _, n := range networks.Items {
		inv.Networks[n.Name] = n
	}
	return inv, wrap("list Docker's networks", err)
}

func (e *Engine) inspectContainers(ctx context.Context) (details []container.InspectResponse, err error) {
	list, err := e.client.ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return nil, wrap("list Docker's containers", err)
	}
	for _, item := range list.Items {
		found, err := e.client.ContainerInspect(ctx, item.ID, client.ContainerInspectOptions{Size: true})
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return nil, wrap("inspect Docker's container "+item.ID, err)
		}
		details = append(details, found.Container)
	}
	return details, nil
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

// HasStarted reports whether the container has ever run.
func (c Container) HasStarted() bool {
	return c.StartedAt != "" && !strings.HasPrefix(c.StartedAt, "0001-")
}
