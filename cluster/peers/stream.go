package peers

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/rpc"
)

// ServeStreams sets the streams that members can open, by name. Until then they get rpc.ErrStarting.
func (ps *Peers) ServeStreams(streams map[string]rpc.StreamFunc) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.streams = map[string]rpc.StreamFunc{}
	maps.Copy(ps.streams, streams)
}

func (ps *Peers) serveStream(ctx context.Context, name string, request json.RawMessage) (io.ReadCloser, error) {
	ps.mu.Lock()
	streams := ps.streams
	ps.mu.Unlock()
	if streams == nil {
		return nil, rpc.ErrStarting
	}

	if caller := node.ID(rpc.Peer(ctx)); caller != "" { // a removed node's connections are closed one after another
		if _, member := ps.local.Node(caller); !member {
			return nil, fmt.Errorf("node %s is no member: %w", caller, errdefs.ErrPermissionDenied)
		}
	}

	serve, ok := streams[name]
	if !ok {
		return nil, fmt.Errorf("%s: no such stream: %w", name, errdefs.ErrNotImplemented)
	}
	return serve(ctx, request)
}

// Stream opens a stream that a member serves; see ServeStreams. Reads end with io.EOF or the remote error. Closing the
// stream or canceling ctx also stops the remote handler. A member that does not know the name returns
// errdefs.ErrNotImplemented.
func (ps *Peers) Stream(ctx context.Context, id node.ID, name string, request any) (io.ReadCloser, error) {
	if id == ps.local.Self().ID {
		return ps.ownStream(ctx, name, request)
	}
	s := ps.Session()
	if s == nil {
		return nil, fmt.Errorf("ask node %s for %s: this host is not listening: %w", ps.local.NameOf(id), name, errdefs.ErrUnavailable)
	}
	return rpc.Stream(ctx, s.client, string(id), name, request)
}

func (ps *Peers) ownStream(ctx context.Context, name string, request any) (io.ReadCloser, error) {
	b, err := json.Marshal(request)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	r, err := ps.serveStream(ctx, name, b)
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
