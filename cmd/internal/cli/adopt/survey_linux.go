package adopt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/handover"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/plan"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/deploy"
	"github.com/minictl/minictl/runtime/volume"
)

// This file gathers the facts on which package plan decides.

// groupPlan is a plan with the deploys of its projects.
type groupPlan struct {
	*plan.Plan
	inv     *docker.Inventory
	host    plan.Host
	deploys []*deploy.Takeover
	// images has the image of each service, by its full name.
	images map[string]plan.Image
	// previews is what the deploys' dry runs have printed.
	previews bytes.Buffer
}

// planGroup reads a group's files, plans its move, and has each deploy planned. An obstacle is a refusal in the plan, and no error.
func (s *server) planGroup(ctx context.Context, group plan.Group, inv *docker.Inventory) (*groupPlan, error) {
	host, err := s.readHost(ctx)
	if err != nil {
		return nil, err
	}

	g := &groupPlan{inv: inv, host: host, images: map[string]plan.Image{}}
	var projects []plan.Project
	var refusals []string
	for _, name := range group.Projects {
		project, err := s.readProject(ctx, g, inv.Of(name))
		if err != nil {
			refusals = append(refusals, err.Error())
			continue
		}
		projects = append(projects, project)
	}
	g.Plan = plan.New(group, projects, inv, host)
	g.Refusals = append(refusals, g.Refusals...)

	for _, t := range g.deploys {
		t.Hostnames = g.Hostnames
		t.Networks = g.Move.Networks
		t.Neighbours = inv.Projects()
		for _, v := range g.Volumes {
			t.Volumes = append(t.Volumes, v.Name)
		}

		out := s.consoleOn(&g.previews)
		out.Warn(t.Project.Warnings)
		if err := t.Preview(ctx, out); err != nil {
			g.Refusals = append(g.Refusals, s.console.Explain(err))
		}
	}
	return g, context.Cause(ctx)
}

// readProject loads and translates the files of a project's containers, and adds the project's deploy to g.
func (s *server) readProject(ctx context.Context, g *groupPlan, containers []docker.Container) (plan.Project, error) {
	newest := plan.Newest(containers)
	if err := cmp.Or(g.inv.CheckReadable(newest.Project), plan.CheckFiles(newest, g.inv, os.DirFS("/"))); err != nil {
		return plan.Project{}, err
	}
	files, err := s.loadFiles(ctx, containers)
	if err != nil {
		return plan.Project{}, err
	}

	t := &deploy.Takeover{Project: files, Images: map[string]deploy.TakenImage{}, Timeout: s.timeout}
	running := plan.RunningServices(containers)
	for _, c := range containers {
		service, isDefined := files.Model().Services[c.Service]
		img := g.inv.Images[c.Details.Image]
		if !isDefined || img == nil || c.Slot > 1 {
			continue
		}
		name := files.FullName(c.Service)
		g.images[name] = plan.ImageOf(c, composefile.ImageOf(files.Name, service))
		if copied, err := s.client.ImageInspect(ctx, img.ID, client.ImageInspectWithManifests(true)); err == nil {
			img = &copied.InspectResponse // so that the preview of a repeated deploy has the same digest
		}
		t.Images[name] = deploy.TakenImage{Tag: g.images[name].Tag, Image: img}
		if running[c.Service] > 0 {
			t.Services = append(t.Services, c.Service)
		}
	}

	app, err := t.Translate(ctx, s.console)
	if err != nil {
		return plan.Project{}, fmt.Errorf("%s cannot be deployed: %w", files.Name, err)
	}
	if len(t.Services) > 0 { // otherwise the plan has a refusal
		g.deploys = append(g.deploys, t)
	}
	isNamedByFlag := files.NamedIn() == api.NamedInCommand
	return plan.Project{Name: files.Name, Dir: files.Dir, Model: files.Model(), App: app, IsNamedByFlag: isNamedByFlag}, nil
}

// loadFiles reads a project's files as compose did when it made the containers, with their profiles and their numbers of replicas.
func (s *server) loadFiles(ctx context.Context, containers []docker.Container) (*composefile.Project, error) {
	options := plan.FilesOf(plan.Newest(containers))
	if len(options.Name) > api.MaxStackName {
		return nil, fmt.Errorf("the name %s has more than %d characters: start the project under a shorter one", options.Name, api.MaxStackName)
	}
	unreadable := func(err error) error { return fmt.Errorf("the files of %s cannot be read: %w", options.Name, err) }

	// The files may use $PWD, which was most likely their folder.
	if err := errors.Join(os.Chdir(options.Dir), os.Setenv("PWD", options.Dir)); err != nil {
		return nil, unreadable(err)
	}
	options.Proxy = s.console.Config().ParseProxyConfig(s.console.Host(), nil)
	options.Stored = func(stack string) (api.StackVariables, error) {
		return clusterapi.New(s.client).StackVariables(ctx, stack, true)
	}
	files, err := composefile.Load(ctx, options)
	if err != nil {
		return nil, unreadable(err)
	}

	defined := files.Model().AllServices()
	options.Scale = plan.RunningServices(containers)
	maps.DeleteFunc(options.Scale, func(name string, count int) bool {
		service, isDefined := defined[name]
		return !isDefined || service.GetScale() == count
	})
	for _, c := range containers {
		if _, isDefined := defined[c.Service]; isDefined {
			options.Services = append(options.Services, c.Service)
		}
	}
	if files, err = composefile.Load(ctx, options); err != nil {
		return nil, unreadable(err)
	}
	return files, nil
}

// readHost reads what minictl has.
func (s *server) readHost(ctx context.Context) (plan.Host, error) {
	self, err := s.client.NodeInspect(ctx, s.nodeID, client.NodeInspectOptions{})
	if err != nil {
		return plan.Host{}, err
	}
	host := plan.Host{Name: self.Node.Description.Hostname, NodeID: s.nodeID, Record: s.record}

	networks, err := s.client.NetworkList(ctx, client.NetworkListOptions{})
	if err != nil {
		return host, err
	}
	networkNames := map[string]string{}
	for _, n := range networks.Items {
		host.Networks = append(host.Networks, n.Name)
		networkNames[n.ID] = n.Name
	}

	services, err := s.client.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return host, err
	}
	for _, service := range services.Items {
		for i, attachment := range service.Spec.TaskTemplate.Networks {
			if name := networkNames[attachment.Target]; name != "" {
				service.Spec.TaskTemplate.Networks[i].Target = name
			}
		}
		host.Services = append(host.Services, service.Spec)
	}

	if host.Unreachable, err = s.readUnreachable(ctx, services.Items); err != nil {
		return host, err
	}
	host.Volumes, err = s.readVolumes(ctx)
	return host, err
}

// readUnreachable returns plan.Host.Unreachable.
func (s *server) readUnreachable(ctx context.Context, services []swarm.Service) (map[string][]string, error) {
	nodes, err := s.client.NodeList(ctx, client.NodeListOptions{})
	if err != nil {
		return nil, err
	}
	tasks, err := s.client.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return nil, err
	}

	writesShared := func(m mount.Mount) bool {
		return !m.ReadOnly && m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil
	}
	unreachable := map[string][]string{}
	for _, service := range services {
		spec := service.Spec.TaskTemplate.ContainerSpec
		if spec == nil || !slices.ContainsFunc(spec.Mounts, writesShared) {
			continue
		}
		for _, node := range nodes.Items {
			hasReplica := slices.ContainsFunc(tasks.Items, func(t swarm.Task) bool { return t.ServiceID == service.ID && t.NodeID == node.ID })
			stack, name := service.Spec.Labels[api.LabelStack], node.Description.Hostname
			if hasReplica && node.Status.State != swarm.NodeStateReady && !slices.Contains(unreachable[stack], name) {
				unreachable[stack] = append(unreachable[stack], name)
			}
		}
	}
	return unreachable, nil
}

func (s *server) readVolumes(ctx context.Context) (map[string]plan.HostVolume, error) {
	local, err := s.client.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return nil, err
	}
	volumes := map[string]plan.HostVolume{}
	for _, v := range local.Items {
		movedTo, _ := v.Status[api.VolumeMovedTo].(string)
		found := plan.HostVolume{HasOptions: len(v.Options) > 0, Elsewhere: movedTo, Created: v.CreatedAt}
		if !found.HasOptions { // a file server could hang
			found.Dir = v.Mountpoint
			found.HasFiles = volume.HasFiles(v.Mountpoint)
			atUndo := s.record.FingerprintAtUndo(v.Name)
			found.HasChanged = atUndo != "" && atUndo != handover.Fingerprint(v.Mountpoint)
		}
		volumes[v.Name] = found
	}

	bindings, err := clusterapi.New(s.client).Bindings(ctx, nil)
	if err != nil {
		return nil, err
	}
	for _, b := range bindings {
		if v := volumes[b.Volume]; b.NodeID != s.nodeID && (b.Status == api.Bound || b.Status == api.ServiceRemoved) {
			v.Elsewhere = b.Node
			volumes[b.Volume] = v
		}
	}

	containers, err := s.client.ContainerList(ctx, client.ContainerListOptions{})
	for _, c := range containers.Items {
		for _, m := range c.Mounts {
			if v, isVolume := volumes[m.Name]; isVolume && c.Labels[api.LabelStack] == "" {
				v.Containers = append(v.Containers, strings.TrimPrefix(c.Names[0], "/"))
				volumes[m.Name] = v
			}
		}
	}
	return volumes, err
}
