package plan

import (
	"fmt"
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

// checkNames finds the names of a container that its files do not give, as after docker rename or docker network connect --alias. It
// refuses the move if another container's settings have one. That cannot be known of files, so any other such name gets a note.
func (p *Plan) checkNames(c docker.Container, service types.ServiceConfig) {
	if !c.Runs {
		return
	}

	for _, name := range lostNames(c, service) {
		cure := fmt.Sprintf("add it to the aliases of %s in the files, under networks", c.Service)
		mention := regexp.MustCompile(`(?i)(^|[^\w.-])` + regexp.QuoteMeta(name) + `($|[^\w-])`)
		mentions := func(other docker.Container) bool {
			config := other.Details.Config
			return other.ID != c.ID && slices.ContainsFunc(slices.Concat(config.Env, config.Entrypoint, config.Cmd), mention.MatchString)
		}

		others := p.inv.Of(p.Projects...)
		if i := slices.IndexFunc(others, mentions); i >= 0 {
			p.refuse("the settings of %s have the name %s, which would no longer resolve: %s", others[i].Name, name, cure)
		} else {
			p.note("the name %s will no longer resolve. If a program uses it, first %s", name, cure)
		}
	}
}

func lostNames(c docker.Container, service types.ServiceConfig) (lost []string) {
	kept := []string{c.Service, service.ContainerName, service.Hostname}
	if service.ContainerName == "" {
		kept = append(kept, api.ReplicaPlace{Slot: c.Slot}.Names(c.Project, c.Service)...)
	}
	for _, attachment := range service.Networks {
		if attachment != nil {
			kept = append(kept, attachment.Aliases...)
		}
	}

	for _, network := range c.Networks() {
		for _, name := range append([]string{c.Name}, c.Details.NetworkSettings.Networks[network].Aliases...) {
			isKept := slices.ContainsFunc(kept, func(other string) bool { return strings.EqualFold(other, name) })
			if !isKept && !shortID.MatchString(name) {
				lost = append(lost, name)
			}
		}
	}
	return sortedUnique(lost)
}
