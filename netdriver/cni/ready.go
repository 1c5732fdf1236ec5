package cni

import (
	"context"
	"fmt"
	"strings"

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

	for _, p := range c.list.Plugins {
		for _, name := range []string{p.Network.Type, p.Network.IPAM.Type} {
			if _, err := d.exec.FindInPath(name, c.bin); name != "" && err != nil {
				return fmt.Errorf("CNI plugin %q is in none of %s", name, strings.Join(c.bin, ", "))
			}
		}
	}
	return d.client(c).GetStatusNetworkList(ctx, c.list)
}
