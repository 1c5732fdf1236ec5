package plan

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/adopt/docker"
	"github.com/minictl/minictl/runtime/image"
)

// An outsider is a container that stays in Docker: one of docker run or of Swarm, or one of a project that is stopped.

const cureForPlain = "Describe it in a compose file and start it with docker compose, so that it can move along"

// checkOutsiders refuses a move that would break an outsider's data or the group's sites, and notes those that lose their peers.
func (p *Plan) checkOutsiders(containers []docker.Container) {
	for _, c := range p.inv.Containers {
		labels := c.Details.Config.Labels
		if c.Runs && c.Project == "" && labels[api.LabelComposeHash] != "" && slices.Contains(p.Projects, labels[api.LabelComposeProject]) {
			p.refuse("the container %s of docker compose run is still running. Wait for it, or stop it:\n    docker stop %[1]s", c.Name)
			continue
		}

		shared := sharedBy([]docker.Container{c}, containers)
		if slices.Contains(p.Projects, c.Project) || len(shared) == 0 {
			continue
		}

		what := strings.Join(shared, ", ")
		sharesCopiedVolume := slices.ContainsFunc(c.Volumes(), func(m container.MountPoint) bool {
			return m.RW && isPlain(p.inv.Volumes[m.Name]) && slices.Contains(shared, volumePrefix+m.Name)
		})
		mayRun := c.Runs || c.Restart == string(container.RestartPolicyAlways)
		switch {
		case mayRun && sharesCopiedVolume:
			p.refuse("the container %s shares %s with %s, and would go on writing to Docker's copy. %s, or remove it", c.Name, what, p.Group, cureForPlain)
		case c.Runs && len(webPortsOf(c)) > 0 && strings.HasPrefix(what, networkPrefix):
			p.refuse("the container %s has port 80 or 443, and seems to be the proxy of %s, which it could no longer reach over %s. %s",
				c.Name, p.Group, what, cureForPlain)
		case c.Runs:
			p.note("the container %s shares %s with %s, and is cut off by the move. %s", c.Name, what, p.Group, cureForPlain)
		case c.Project != "":
			p.note("the stopped container %s shares %s with %s. To have it move along, first run:\n    %s", c.Name, what, p.Group, startCommand(c))
		}
	}
}

// Outsiders returns notes on the running containers that stay in Docker when some projects move.
func Outsiders(inv *docker.Inventory, moving []string) (notes []string) {
	var plain, ofSwarm []string
	for _, c := range inv.Containers {
		if !c.Runs || slices.Contains(moving, c.Project) {
			continue
		}

		switch {
		case isUpdater(c):
			notes = append(notes, fmt.Sprintf("%s updates only Docker's containers. For a project that has moved, run this from cron instead:\n"+
				"    minictl deploy --pull always", c.Name))
		case len(dockerDirectories(c, inv.Root)) > 0 || mountsDockers(c):
			notes = append(notes, fmt.Sprintf("%s mounts Docker's socket or directories, and will see nothing new of what has moved. "+
				"Run it in minictl too, where those lead to minictl's", c.Name))
		}

		switch {
		case c.Details.Config.Labels[api.LabelServiceID] != "":
			ofSwarm = append(ofSwarm, c.Name)
		case c.Project == "":
			plain = append(plain, c.Name)
		}
	}

	if len(plain) > 0 {
		notes = append(notes, fmt.Sprintf("containers that are in no compose project keep running in Docker: %s. "+
			"To move one, describe it in a compose file, start it with docker compose, and adopt that project", strings.Join(plain, ", ")))
	}
	if len(ofSwarm) > 0 {
		notes = append(notes, fmt.Sprintf("Swarm's tasks keep running in Docker: %s. Move their stacks with minictl stack deploy",
			strings.Join(ofSwarm, ", ")))
	}
	return notes
}

// isUpdater reports whether a container runs Watchtower, or a program like it.
func isUpdater(c docker.Container) bool {
	return slices.Contains([]string{"watchtower", "ouroboros", "wud", "whats-up-docker"}, path.Base(image.Repository(c.Details.Config.Image)))
}

// mountsDockers reports whether a container mounts one of the paths for which minictl has a counterpart.
func mountsDockers(c docker.Container) bool {
	return slices.ContainsFunc(c.Details.Mounts, func(m container.MountPoint) bool {
		return api.IsDockerSocket(m.Source) || api.IsDockerVolumes(m.Source)
	})
}

// dockerDirectories returns a container's bind mounts of Docker's data for which minictl has no counterpart.
func dockerDirectories(c docker.Container, root string) (sources []string) {
	for _, m := range c.Details.Mounts {
		isInRoot := strings.HasPrefix(m.Source+"/", root+"/") || strings.HasPrefix(m.Source+"/", api.DockerRoot+"/")
		if m.Type == mount.TypeBind && isInRoot && !api.IsDockerVolumes(m.Source) {
			sources = append(sources, m.Source)
		}
	}
	return sources
}
