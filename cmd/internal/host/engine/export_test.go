package engine

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

func (e *Engine) LogDir(id string) string { return e.logDir(id) }

func (e *Engine) EndedStream(ctx context.Context, c *inventory.Container, o api.AttachOptions) api.Stream {
	return e.endedStream(ctx, c, o)
}
