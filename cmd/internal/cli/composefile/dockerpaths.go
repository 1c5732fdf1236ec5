package composefile

import (
	"fmt"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// setDockerPaths translates x-docker-socket, and notes the mounts of Docker's directories that have no counterpart in minictl.
func (tr *mountTranslator) setDockerPaths() {
	if value, isGiven := tr.given.Extensions[api.KeyDockerSocket]; isGiven {
		owner := fmt.Sprint(value)
		if owner != api.SocketOfMinictl && owner != api.SocketOfDocker {
			tr.report.refuse(api.KeyDockerSocket, "%q is unknown: choose %s or %s", owner, api.SocketOfMinictl, api.SocketOfDocker)
		}
		containerSpec(tr.spec).Labels[api.LabelDockerSocket] = owner
	}

	if containerSpec(tr.spec).Labels[api.LabelDockerSocket] == api.SocketOfDocker {
		return
	}
	for _, v := range tr.given.Volumes {
		if v.Type == types.VolumeTypeBind && absolute(v.Source) && within(v.Source, api.DockerRoot) && !api.IsDockerVolumes(v.Source) {
			tr.report.note("%s mounts %s, which is Docker's and has nothing of minictl: mount a volume by its name, and read logs through docker.sock",
				tr.given.Name, v.Source)
		}
	}
}
