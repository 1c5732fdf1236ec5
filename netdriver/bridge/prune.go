package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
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
