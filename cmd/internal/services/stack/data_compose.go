package stack

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The checks in this file protect a user who moves a project from `docker compose up` to minictl deploy. The client
// lists the containers and volumes that compose has left on each host. Data that the new services would not get is
// reported as a storage switch, which refuses the deploy unless the user passes --switch-storage.

// checkComposeLeftovers checks a service that is to be created against the containers and volumes that compose has left.
// newVolumes names the service's volumes that do not exist in the cluster yet.
func (c *dataCheck) checkComposeLeftovers(service *object.Service, newVolumes []string) {
	for _, host := range slices.Sorted(maps.Keys(c.request.Remains)) {
		leftovers := c.request.Remains[host]

		// minictl does not use Docker's volumes, so a volume with the same name has to be imported.
		for _, name := range newVolumes {
			if dockerDir := leftovers.Volumes[name]; dockerDir != "" {
				command := api.ImportCommand(api.AnonymousVolume{Dir: dockerDir}, name)
				c.addSwitch(mountOf(service.Spec, name), "volume %s would start empty, and Docker has one with data on %s. "+
					"There, after docker compose stop:\n    %s", name, host, command)
			}
		}

		for _, oldContainer := range leftovers.Containers {
			if oldContainer.Of(service.Spec) {
				c.checkComposeAnonymousVolumes(oldContainer, host, service, newVolumes)
				c.refuseComposeContainer(oldContainer, host)
			}
		}
	}
}

// checkComposeAnonymousVolumes reports each anonymous volume of a compose container for which the service would get an
// empty volume. Only the container records which volumes those are, so the user must copy them before removing it.
func (c *dataCheck) checkComposeAnonymousVolumes(old api.ComposeContainer, host string, service *object.Service, newVolumes []string) {
	if c.request.RenewAnonymous {
		// The user has asked for new anonymous volumes.
		return
	}

	newMounts := mountsOf(service, nil)
	for _, oldVolume := range old.Anonymous {
		newStorage := newMounts.storageAt(oldVolume.Target)
		hasSameTarget := newStorage.relativePath == ""

		// Compose's container number N corresponds to the service's replica N.
		newVolume := strings.Replace(newStorage.Source, api.AnonymousVolumeSuffix, "."+strconv.Itoa(old.Number), 1)
		if hasSameTarget && slices.Contains(newVolumes, newVolume) {
			c.addSwitch(api.MountAt(service.Spec, oldVolume.Target), "%s would start empty at %s, where %s on %s has an anonymous volume. "+
				"There, after docker compose stop and BEFORE down:\n    %s",
				service.Spec.Name, oldVolume.Target, old.Name, host, api.ImportCommand(oldVolume, newVolume))
		}
	}
}

// refuseComposeContainer refuses the deploy whatever its flags, because compose's container could run beside the service.
func (c *dataCheck) refuseComposeContainer(old api.ComposeContainer, host string) {
	advice := "run docker compose down there, without -v"
	if old.Docker {
		// The container belongs to Docker's engine, not to minictl's.
		advice = "run docker compose down there, against Docker and without -v"
	}
	c.addRefusal("docker compose still has containers of %s on %s: %s", c.stackName, host, advice)
}
