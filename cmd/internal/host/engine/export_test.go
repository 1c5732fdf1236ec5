package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

func (lg *Logs) LogDir(id string) string { return lg.logDir(id) }

func (a *Attacher) EndedStream(ctx context.Context, c *inventory.Container, o api.AttachOptions, recorded <-chan struct{}) api.Stream {
	return a.endedStream(ctx, c, o, recorded)
}
