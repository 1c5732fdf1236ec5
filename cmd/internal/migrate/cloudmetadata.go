package migrate

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// announceCloudMetadata changes nothing. Up to 0.4.0, containers reached a cloud's metadata service, and no record says which did.
func announceCloudMetadata(_ context.Context, h Host) error {
	const label = "io.minictl.cloud-metadata"

	isConcerned := false
	err := state.Each(h.State, state.Containers, func(c state.Container) {
		mode := c.Spec.HostConfig.NetworkMode
		hasOwnNetwork := !mode.IsHost() && !mode.IsNone() && !mode.IsContainer()
		if hasOwnNetwork && c.Spec.Config.Labels[label] != "true" {
			isConcerned = true
		}
	})
	if isConcerned {
		h.Notify("Containers and builds will no longer reach a cloud's metadata service, such as 169.254.169.254: " +
			"if a container uses the machine's role or credentials, first give it the label " + label + "=true.")
	}
	return err
}
