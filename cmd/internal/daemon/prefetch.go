package daemon

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/host/storage/images"
	"github.com/minictl/minictl/cmd/internal/services/prefetch"
)

// keepSpareImages fetches the images of services that this host may have to take over, until ctx ends.
func (d *daemon) keepSpareImages(ctx context.Context) error {
	c := prefetch.Copier{
		Log:     d.log.With("component", "services"),
		Store:   d.cluster.LocalStore.Store(),
		Node:    func() string { return string(d.cluster.View.Self().ID) },
		Nodes:   func(ctx context.Context) ([]swarm.Node, error) { return d.host.Members.NodeList(ctx, nil) },
		Members: d.cluster.View.Members,
		Images:  images.ForServices{Images: d.images},
		Open:    d.cluster.Secrets.Open,
	}
	return c.Run(ctx)
}
