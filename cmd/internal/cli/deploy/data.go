package deploy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// This file is the client's part in protecting a stack's data. A storage switch is a change after which a path that has
// data would show other files. The daemon refuses such a deploy unless the user passes --switch-storage. The daemon makes
// that check, from facts that the client gathers here.
//
// An anonymous volume would be lost with its replica. So a deploy gives each such volume a stable name, by which the next
// replica finds it again.

// describeData collects the facts that only the client knows, and that the daemon needs to decide whether the deploy
// would separate a service from its data.
func (a *deployAttempt) describeData(ctx context.Context) (api.StackData, error) {
	data := api.StackData{
		StorageConsent:     a.consent,
		RenewAnonymous:     a.renewAnonymous,
		IsOtherProject:     a.isOtherProject(ctx),
		IsNamedAfterFolder: a.project.IsNamedAfterFolder(),
		MovedStacks:        a.findMovedStacks(),
		SingleFileMounts:   a.app.SingleFileMounts(),
		Seeds:              map[string]string{},
		Remains:            map[string]api.Remains{},
	}
	for _, v := range a.app.Volumes {
		if v.Seed != nil && !a.volumeExists[v.Name] { // the client will fill this volume from the project's files
			data.Seeds[v.Name] = v.Host
		}
	}

	// The project may have run under docker compose before: most likely on the host that the client talks to, or on the
	// stack's home, the host that stands in for compose's single machine.
	for _, host := range a.stack.hostsOfNewServices(a.app, a.stack.localHostname(), a.site.Home) {
		remains, err := a.findComposeRemains(ctx, host)
		if err != nil {
			return data, fmt.Errorf("look for what docker compose has left on %s: %w", host, err)
		}
		data.Remains[host] = remains
	}
	return data, nil
}

// hostsOfNewServices returns the ready hosts on which docker compose may have run the services that are new to the
// cluster: the likely hosts, and any host that a placement constraint names.
func (s *stackState) hostsOfNewServices(app *composefile.Application, likely ...string) (hosts []string) {
	for _, service := range app.Services {
		if s.service(service.Spec.Name) == nil {
			hosts = append(hosts, likely...)
			hosts = append(hosts, composefile.HostOf(service.Spec.TaskTemplate.Placement.Constraints))
		}
	}

	slices.Sort(hosts)
	hosts = slices.Compact(hosts)
	return slices.DeleteFunc(hosts, func(host string) bool { return s.node(host).Status.State != swarm.NodeStateReady })
}

// findComposeRemains returns the containers and volumes that docker compose has left on a host for the application's
// new services. Compose may have used Docker's engine or minictl's.
func (a *deployAttempt) findComposeRemains(ctx context.Context, host string) (api.Remains, error) {
	hostClient, err := a.clientOn(a.stack, host)
	if err != nil {
		return api.Remains{}, err
	}

	remains, err := clusterapi.New(hostClient).DockerRemains(ctx, a.stack.name)
	if err != nil {
		return api.Remains{}, err
	}

	// Add the containers on minictl's engine.
	containers, err := hostClient.ContainerList(ctx, client.ContainerListOptions{
		All:     true,
		Filters: make(client.Filters).Add("label", api.LabelComposeProject+"="+a.stack.name),
	})
	if err != nil {
		return api.Remains{}, err
	}
	for _, c := range containers.Items {
		var volumes []api.AnonymousVolume
		for _, m := range c.Mounts {
			volumes = append(volumes, api.AnonymousVolume{Target: m.Destination, Name: m.Name})
		}
		if container, isFromCompose := api.ParseComposeContainer(a.stack.name, c.Names[0], c.Labels, volumes); isFromCompose {
			remains.Containers = append(remains.Containers, container)
		}
	}

	remains.Containers = slices.DeleteFunc(remains.Containers, func(c api.ComposeContainer) bool {
		belongsToNewService := slices.ContainsFunc(a.app.Services, func(service composefile.Service) bool {
			return c.Of(service.Spec) && a.stack.service(service.Spec.Name) == nil
		})
		return !belongsToNewService
	})
	return remains, nil
}

// nameAnonymousVolumes rewrites the services' specs so that their anonymous volumes have stable names, and returns the
// namer with its findings. imageVolumes holds the VOLUME paths of each service whose image is available.
func (d *deployer) nameAnonymousVolumes(
	stack *stackState, services []api.ReleaseService, imageVolumes map[string][]string,
) *composefile.VolumeNamer {
	// The namer finds earlier names in the running services' specs and in the bindings, the cluster's records that tie
	// a replica to one host's volume.
	namer := &composefile.VolumeNamer{
		Running:        map[string]swarm.ServiceSpec{},
		VolumeBindings: d.volumeBindings,
		HasOneHost:     len(stack.nodes) == 1,
		Consent:        d.consent,
	}
	for _, service := range stack.ownServices() {
		namer.Running[service.Spec.Name] = service.Spec
	}
	for _, service := range services {
		namer.Lenders = append(namer.Lenders, api.VolumesFromServices(service.Spec)...)
	}
	if d.renewAnonymous {
		// The generation is part of the names, so a new generation gives the services new, empty volumes.
		namer.NewGeneration = uint64(max(time.Now().UnixMilli(), 1))
	}

	for i := range services {
		spec := &services[i].Spec
		*spec = api.CloneSpec(*spec)

		paths, isImageKnown := imageVolumes[spec.Name]
		if !isImageKnown {
			// The image is yet to be built or pulled. Until then, go by the containers that compose has left.
			paths = composeVolumePaths(d.remains, *spec)
		}
		namer.AssignNames(spec, paths, isImageKnown)
	}
	return namer
}

// composeVolumePaths returns the paths at which docker compose's old containers for a service have anonymous volumes.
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
