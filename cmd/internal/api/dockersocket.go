package api

import (
	"path"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
)

// LabelDockerSocket is a container label that says whose socket and volumes the container gets where it mounts Docker's. A deploy
// sets it on a service. A host sets it on a new container that lacks it.
const LabelDockerSocket = "io.minictl.docker-socket"

// KeyDockerSocket sets LabelDockerSocket in a compose file.
const KeyDockerSocket = "x-docker-socket"

// The values of LabelDockerSocket.
const (
	SocketOfMinictl = "minictl"
	SocketOfDocker  = "docker"
)

// DockerRoot is the default directory of Docker's data, and DockerVolumes is where tools such as Portainer's agent look for volumes.
const (
	DockerRoot    = "/var/lib/docker"
	DockerVolumes = DockerRoot + "/volumes"
)

// IsDockerSocket reports whether a path of a host is that of Docker's socket.
func IsDockerSocket(source string) bool {
	source = path.Clean(source)
	return source == "/var/run/docker.sock" || source == "/run/docker.sock"
}

// IsDockerVolumes reports whether a path of a host is DockerVolumes.
func IsDockerVolumes(source string) bool { return path.Clean(source) == DockerVolumes }

// DockerMounts returns the sources of a service's mounts to which LabelDockerSocket applies.
func DockerMounts(spec swarm.ServiceSpec) (sources []string) {
	if spec.TaskTemplate.ContainerSpec == nil {
		return nil
	}
	for _, m := range spec.TaskTemplate.ContainerSpec.Mounts {
		if m.Type == mount.TypeBind && (IsDockerSocket(m.Source) || IsDockerVolumes(m.Source)) {
			sources = append(sources, m.Source)
		}
	}
	return sources
}
