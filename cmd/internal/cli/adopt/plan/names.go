package plan

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
)

// shortID matches the host name that Docker gives to a container. Watchtower passes it on to the container's successor.
var shortID = regexp.MustCompile(`^[0-9a-f]{12}$`)

// addHostname keeps the name that Docker has given to a container with data, because programs such as RabbitMQ file their data under it.
func (p *Plan) addHostname(c docker.Container, spec swarm.ServiceSpec) {
	hostname := c.Details.Config.Hostname
	isGiven := spec.TaskTemplate.ContainerSpec.Hostname != "" || c.Details.HostConfig.NetworkMode.IsContainer()
	writes := len(mounts.Written(spec)) > 0
	if shortID.MatchString(hostname) && !isGiven && writes && c.Runs && spec.Mode.Replicated != nil {
		p.Hostnames = append(p.Hostnames, api.ReplicaHostname{Service: spec.Name, Slot: c.Slot, Hostname: hostname})
	}
}

// checkNames refuses a container with names that its files do not give, as after docker rename or docker network connect --alias. Any
// program's configuration may have such a name, and to carry the name over would last only until the next deploy.
func (p *Plan) checkNames(c docker.Container, project Project) {
	if !c.Runs {
		return
	}

	service := project.Model.Services[c.Service]
	for _, key := range slices.Sorted(maps.Keys(service.Networks)) {
		network := project.Model.Networks[key].Name
		if !slices.Contains(c.Networks(), network) {
			continue
		}
		var aliases []string
		if attachment := service.Networks[key]; attachment != nil {
			aliases = attachment.Aliases
		}

		if lost := lostNames(c, network, slices.Concat(ownNames(c, service), aliases)); len(lost) > 0 {
			p.refuse("%s would no longer answer to %s on network %s, because its files do not say so. "+
				"In %s, write under the networks of %s:\n    %s: {aliases: [%s]}",
				c.Name, strings.Join(lost, ", "), network, project.Dir, c.Service, key, strings.Join(slices.Concat(aliases, lost), ", "))
		}
	}
}

// ownNames returns the names that a container's successor has on all its networks.
func ownNames(c docker.Container, service types.ServiceConfig) []string {
	names := []string{c.Service, service.ContainerName, service.Hostname}
	if service.ContainerName == "" {
		names = append(names, api.ReplicaPlace{Slot: c.Slot}.Names(c.Project, c.Service)...)
	}
	return names
}

// lostNames returns the names of a container on one of its networks that are not among kept.
func lostNames(c docker.Container, network string, kept []string) (lost []string) {
	for _, name := range append([]string{c.Name}, c.Details.NetworkSettings.Networks[network].Aliases...) {
		isKept := slices.ContainsFunc(kept, func(other string) bool { return strings.EqualFold(other, name) })
		if !isKept && !shortID.MatchString(name) {
			lost = append(lost, name)
		}
	}
	return sortedUnique(lost)
}
