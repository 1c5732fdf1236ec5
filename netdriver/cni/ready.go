package cni

import (
	"context"

	"github.com/minictl/minictl/netdriver"
)

// Plugin names the first of a network's plugins, which makes the containers' interfaces.
func (d *Driver) Plugin(n netdriver.Network) string {
	c, err := parse(n.Options)
	if err != nil || len(c.list.Plugins) == 0 {
		return d.Type()
	}
	return c.list.Plugins[0].Network.Type
}

// Ready checks that a network's plugins are installed, and runs their STATUS. Before CNI 1.1 a plugin cannot be asked whether its
// daemon or its database works.
func (d *Driver) Ready(ctx context.Context, n netdriver.Network) error {
	c, err := parse(n.Options)
	if err != nil {
		return err
	}

	if err := d.installed(c); err != nil {
		return err
	}
	return d.client(c).GetStatusNetworkList(ctx, c.list)
}
