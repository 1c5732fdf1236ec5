package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/rpc"
)

// StreamFunc serves a byte stream to a member, which may be this host; see rpc.StreamFunc.
type StreamFunc = rpc.StreamFunc

// Stream opens the named stream of a member's Config.Streams. Reads end with io.EOF or the remote error. Closing the
// stream or canceling ctx also stops the remote handler. A member that does not know the name returns
// errdefs.ErrNotImplemented.
func (c *Cluster) Stream(ctx context.Context, node NodeID, name string, request any) (io.ReadCloser, error) {
	if node == c.Self().ID {
		return c.ownStream(ctx, name, request)
	}
	s := c.session()
	if s == nil {
		return nil, fmt.Errorf("ask node %s for %s: this host is not listening: %w", c.nameOf(node), name, errdefs.ErrUnavailable)
	}
	return rpc.Stream(ctx, s.client, string(node), name, request)
}

func (c *Cluster) ownStream(ctx context.Context, name string, request any) (io.ReadCloser, error) {
	fn, ok := c.cfg.Streams[name]
	if !ok {
		return nil, fmt.Errorf("%s: no such stream: %w", name, errdefs.ErrNotImplemented)
	}
	b, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	r, err := fn(ctx, b)
	if err != nil {
		return nil, err
	}
	return until{r, context.AfterFunc(ctx, func() { r.Close() })}, nil
}

// until is a reader that is closed when a context ends.
type until struct {
	io.ReadCloser
	stop func() bool
}

// Close implements io.Closer.
func (u until) Close() error {
	u.stop()
	return u.ReadCloser.Close()
}

func (c *Cluster) handleStreams(s *rpc.Server) {
	for name, fn := range c.cfg.Streams {
		rpc.HandleStream(s, name, fn)
	}
}
