package composefile

import (
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// setDockerPaths translates x-docker-socket, and notes the mounts of Docker's directories that have no counterpart in minictl.
func (s *service) setDockerPaths() {
	if value, isGiven := s.Extensions[api.KeyDockerSocket]; isGiven {
		owner := fmt.Sprint(value)
		if owner != api.SocketOfMinictl && owner != api.SocketOfDocker {
			s.refuse(api.KeyDockerSocket, "%q is unknown: choose %s or %s", owner, api.SocketOfMinictl, api.SocketOfDocker)
		}
		s.container().Labels[api.LabelDockerSocket] = owner
	}

	if s.container().Labels[api.LabelDockerSocket] == api.SocketOfDocker {
		return
	}
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind && absolute(v.Source) && within(v.Source, api.DockerRoot) && !api.IsDockerVolumes(v.Source) {
			s.note("%s mounts %s, which is Docker's and has nothing of minictl: mount a volume by its name, and read logs through docker.sock",
				s.Name, v.Source)
		}
	}
}
