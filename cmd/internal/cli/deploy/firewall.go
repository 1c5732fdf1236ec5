package deploy

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
)

// warnOfClosedPorts says how to open the new ports that the hosts' firewalls close. An older port may be closed on purpose.
func (d *deployer) warnOfClosedPorts(ctx context.Context, ports []api.OpenPort) {
	var added []api.HostPort
	for _, port := range ports {
		if port.New {
			added = append(added, api.HostPort{Publisher: port.Service, Protocol: string(port.Protocol), Number: uint16(port.PublishedPort)})
		}
	}
	d.console.Warn(d.cluster.ClosedPortWarnings(ctx, added))
}
