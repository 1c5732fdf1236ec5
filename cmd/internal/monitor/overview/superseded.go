package overview

import (
	"fmt"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// findSuperseded finds the volumes that a restore has left behind. They may hold writes that were acknowledged, and exist nowhere else.
func findSuperseded(v View, add func(api.Finding)) {
	var names []string
	hosts := map[string][]string{} // by volume
	for _, volume := range v.Volumes {
		if !volume.Superseded || !volume.Host.Up() {
			continue
		}
		if hosts[volume.Name] == nil {
			names = append(names, volume.Name)
		}
		hosts[volume.Name] = append(hosts[volume.Name], volume.Host.Name)
	}

	for _, name := range names {
		add(problem.VolumeSuperseded.New(name, api.Finding{
			Cause: fmt.Sprintf("The superseded volume %s on %s has what was written after the restored copy was taken. %s",
				name, strings.Join(hosts[name], ", "), problem.VolumeSuperseded.Remedy),
		}))
	}
}
