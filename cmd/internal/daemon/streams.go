package daemon

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"sync/atomic"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/images"
	"github.com/minictl/minictl/cmd/internal/overview"
	"github.com/minictl/minictl/cmd/internal/services/logs"
	"github.com/minictl/minictl/cmd/internal/volumes/move"
)

// parts are what the cluster calls back into, once they are built.
type parts struct {
	host   *host.Host
	images *images.Images
	mover  *move.Mover
}

// streams returns what other members can read from this host. Those in more work before the parts are built.
func streams(ready *atomic.Pointer[parts], told *overview.Teller, more map[string]cluster.StreamFunc) map[string]cluster.StreamFunc {
	late := func(serve func(*images.Images, context.Context, json.RawMessage) (io.ReadCloser, error)) cluster.StreamFunc {
		return func(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
			if p := ready.Load(); p != nil {
				return serve(p.images, ctx, request)
			}
			return nil, cluster.ErrStarting
		}
	}

	out := map[string]cluster.StreamFunc{
		images.StreamImage: late((*images.Images).ServeImage),
		images.StreamBlob:  late((*images.Images).ServeBlob),
		overview.Stream:    told.Serve,
		move.Stream: func(ctx context.Context, request json.RawMessage) (io.ReadCloser, error) {
			if p := ready.Load(); p != nil {
				return p.mover.Serve(ctx, request)
			}
			return nil, cluster.ErrStarting
		},
		logs.Stream: logs.Serve(func() (logs.Host, error) {
			if p := ready.Load(); p != nil {
				return p.host.Engine, nil
			}
			return nil, cluster.ErrStarting
		}),
	}
	maps.Copy(out, more)
	return out
}
