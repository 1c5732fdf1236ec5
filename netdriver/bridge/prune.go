package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Present returns the networks for which this driver has created a bridge on this host.
func (d *Driver) Present() ([]netdriver.NetworkID, error) {
	links, err := nl.LinksHere()
	if err != nil {
		return nil, err
	}
	var ids []netdriver.NetworkID
	for _, l := range links {
		if id, ok := owner(l.Alias); ok && l.Kind == "bridge" {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// PruneEndpoints removes a network's veth pairs whose endpoints are not in keep.
func (d *Driver) PruneEndpoints(n netdriver.Network, keep []netdriver.EndpointID) error {
	return d.withNetwork(n, "prune", func(c *nl.Conn, o options) error {
		br, err := c.Link(o.name)
		if errdefs.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}

		attached, err := sandbox.Attached(c, br.Index)
		for _, a := range attached {
			if !slices.Contains(keep, a.ID) {
				err = errors.Join(err, c.Delete(a.Port.Index))
			}
		}
		return err
	})
}

// Prune removes every bridge this driver made for a network that is not in keep, with its rules.
func (d *Driver) Prune(ctx context.Context, keep []netdriver.NetworkID) error {
	return nl.With(func(c *nl.Conn) error {
		return c.EachLink(func(l nl.Link) error {
			id, ok := owner(l.Alias)
			if !ok || l.Kind != "bridge" || slices.Contains(keep, id) {
				return nil
			}

			d.log.Info("left-over bridge removed", "network", string(id), "link", l.Name)
			if err := errors.Join(c.Delete(l.Index), d.firewall.RemoveBridge(ctx, l.Name)); err != nil {
				return fmt.Errorf("prune network %.12s: %w", id, err)
			}
			return nil
		})
	})
}
