package checks

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// The checks in this file protect a user who moves a project from `docker compose up` to minictl deploy. The client
// lists the containers and volumes that compose has left on each host. Data that the new services would not get is
// reported as a storage switch, which refuses the deploy unless the user passes --switch-storage.

// checkComposeLeftovers checks a service that is to be created against the containers and volumes that compose has left.
// newVolumes names the service's volumes that do not exist in the cluster yet.
func (c *dataCheck) checkComposeLeftovers(service *object.Service, newVolumes []string) {
	stackRuns := slices.ContainsFunc(c.Services, func(s *object.Service) bool { return s.Spec.Labels[api.LabelStack] == c.stackName })
	for _, host := range slices.Sorted(maps.Keys(c.request.Remains)) {
		leftovers := c.request.Remains[host]

		// Once the stack runs, a container that the project has left in Docker concerns only its own service.
		isInDocker := func(old api.ComposeContainer) bool { return old.Docker && (!stackRuns || old.Of(service.Spec)) }
		if slices.ContainsFunc(leftovers.Containers, isInDocker) {
			c.addRefusal("Docker has containers of %s on %s. To move the project with its images, volumes and bind mounts, run there:\n"+
				"    minictl adopt %[1]s\n  To start anew without them, run docker compose down there, without -v", c.stackName, host)
			continue
		}

		c.checkDockerVolumes(leftovers, host, service, newVolumes)
		for _, oldContainer := range leftovers.Containers {
			if oldContainer.Of(service.Spec) {
				c.checkComposeAnonymousVolumes(oldContainer, host, service, newVolumes)
				// No flag overrides this, because compose's container could run beside the service.
				c.addRefusal("docker compose still has containers of %s on %s: run docker compose down there, without -v", c.stackName, host)
			}
		}
	}
}

// checkDockerVolumes reports each volume of a service whose current data only Docker has.
func (c *dataCheck) checkDockerVolumes(leftovers api.Remains, host string, service *object.Service, newVolumes []string) {
	advice := fmt.Sprintf("To move the project with its data, run docker compose up -d there, and then:\n    minictl adopt %s", c.stackName)
	for _, name := range newVolumes {
		if leftovers.Volumes[name] != "" {
			c.addSwitch(mountOf(service.Spec, name), "volume %s would start empty, and Docker has one with data on %s. %s", name, host, advice)
		}
	}

	for _, name := range leftovers.Outdated {
		perSlot := strings.TrimSuffix(name, path.Ext(name)) + api.AnonymousVolumeSuffix
		for _, source := range []string{name, perSlot} {
			if m, isMounted := api.MountOf(service.Spec, source); isMounted {
				c.addSwitch(m, "volume %s on %s is an earlier copy, and Docker has newer data. %s", name, host, advice)
			}
		}
	}
}

// checkComposeAnonymousVolumes reports each anonymous volume of a compose container on minictl's engine for which the service
// would get an empty volume. Only the container records which volumes those are, so the user must copy them before removing it.
func (c *dataCheck) checkComposeAnonymousVolumes(old api.ComposeContainer, host string, service *object.Service, newVolumes []string) {
	if c.request.RenewAnonymous {
		// The user has asked for new anonymous volumes.
		return
	}

	newMounts := storage.MountsOf(service, nil)
	for _, oldVolume := range old.Anonymous {
		newStorage := newMounts.PlaceOf(oldVolume.Target)
		hasSameTarget := newStorage.RelativePath == ""

		// Compose's container number N corresponds to the service's replica N.
		newVolume := strings.Replace(newStorage.Source, api.AnonymousVolumeSuffix, "."+strconv.Itoa(old.Number), 1)
		if hasSameTarget && slices.Contains(newVolumes, newVolume) {
			c.addSwitch(api.MountAt(service.Spec, oldVolume.Target), "%s would start empty at %s, where %s on %s has an anonymous volume. "+
				"There, after docker compose stop and BEFORE down:\n    minictl volume export %s | minictl volume import %s",
				service.Spec.Name, oldVolume.Target, old.Name, host, oldVolume.Name, newVolume)
		}
	}
}
