package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// describeData returns what the daemon needs to know from the client to judge what a release does to data. volumes are those that exist.
func (d *deployer) describeData(
	ctx context.Context, project *composefile.Project, s *stackState, app *composefile.Application, site api.StackSite, volumes map[string]bool,
) (data api.StackData, err error) {
	data = api.StackData{
		SwitchStorage: d.switchStorage, RenewAnonymous: d.renewAnonymous, Namesake: project.Namesake(s.Source, site.Source),
		Files: app.Files(), Seeds: map[string]string{}, Remains: map[string]api.Remains{},
	}
	for _, v := range app.Volumes {
		if v.Seed != nil && !volumes[v.Name] {
			data.Seeds[v.Name] = v.Host
		}
	}

	for _, host := range s.hostsOfNewServices(app, s.node(s.localNodeID).Description.Hostname, site.Home) {
		if data.Remains[host], err = d.remainsOn(ctx, s, app, host); err != nil {
			return data, fmt.Errorf("look for what docker compose has left on %s: %w", host, err)
		}
	}
	return data, nil
}

// hostsOfNewServices returns the hosts where docker compose may have run the services that are not in the cluster yet.
func (s *stackState) hostsOfNewServices(app *composefile.Application, likely ...string) (hosts []string) {
	for _, v := range app.Services {
		if s.service(v.Spec.Name) == nil {
			hosts = append(append(hosts, likely...), composefile.HostOf(v.Spec.TaskTemplate.Placement.Constraints))
		}
	}

	slices.Sort(hosts)
	return slices.DeleteFunc(slices.Compact(hosts), func(host string) bool { return s.node(host).Status.State != swarm.NodeStateReady })
}

// remainsOn returns what docker compose has left of an application's new services on a host, with either engine.
func (d *deployer) remainsOn(ctx context.Context, s *stackState, app *composefile.Application, host string) (api.Remains, error) {
	cl, err := d.clientOn(s, host)
	if err != nil {
		return api.Remains{}, err
	}

	r, err := clusterapi.New(cl).DockerRemains(ctx, s.name)
	if err != nil && !errdefs.IsNotFound(err) { // an earlier release cannot tell
		return r, err
	}

	own, err := cl.ContainerList(ctx, client.ContainerListOptions{
		All: true, Filters: make(client.Filters).Add("label", api.LabelComposeProject+"="+s.name),
	})
	for _, c := range own.Items {
		var held []api.AnonymousVolume
		for _, m := range c.Mounts {
			held = append(held, api.AnonymousVolume{Target: m.Destination, Name: m.Name})
		}
		if old, ok := api.Composed(s.name, c.Names[0], c.Labels, held); ok {
			r.Containers = append(r.Containers, old)
		}
	}

	r.Containers = slices.DeleteFunc(r.Containers, func(c api.ComposeContainer) bool {
		return !slices.ContainsFunc(app.Services, func(v composefile.Service) bool { return c.Of(v.Spec) && s.service(v.Spec.Name) == nil })
	})
	return r, err
}

// nameAnonymousVolumes names the anonymous volumes of some services. targets has those of each one's image, if that is at hand.
func (d *deployer) nameAnonymousVolumes(s *stackState, services []api.ReleaseService, targets map[string][]string) *composefile.VolumeNamer {
	k := &composefile.VolumeNamer{Running: map[string]swarm.ServiceSpec{}, Bound: d.boundVolumes, SwitchStorage: d.switchStorage}
	for _, v := range s.ownServices() {
		k.Running[v.Spec.Name] = v.Spec
	}
	if d.renewAnonymous {
		k.NewGeneration = uint64(max(time.Now().UnixMilli(), 1))
	}

	for i := range services {
		spec := &services[i].Spec
		*spec = api.CloneSpec(*spec)

		paths, known := targets[spec.Name]
		if !known {
			paths = composeVolumePaths(d.remains, *spec)
		}
		k.AssignNames(spec, paths, known)
	}
	return k
}

// composeVolumePaths returns where compose's containers for a service have anonymous volumes.
func composeVolumePaths(remains map[string]api.Remains, spec swarm.ServiceSpec) (paths []string) {
	for _, r := range remains {
		for _, c := range r.Containers {
			for _, v := range c.Anonymous {
				if c.Of(spec) {
					paths = append(paths, v.Target)
				}
			}
		}
	}
	return paths
}
