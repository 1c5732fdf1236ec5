package rpc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// maxBody bounds a request or response: the lists of all containers' names and addresses in a full cluster are some
// megabytes.
const maxBody = 64 << 20

// Call declares a request that has one response.
type Call[Req, Resp any] struct {
	Name    string // on the wire, so it stays from release to release
	Callers Callers

	// Idempotent lets the request be sent again if its connection turns out to be dead.
	Idempotent bool
	// MaxResponse is in bytes; 0 means maxBody.
	MaxResponse int
}

// Stream declares a request that is answered by any number of bytes. Opening one must be idempotent.
type Stream[Req any] struct {
	Name    string
	Callers Callers

	// Bulk gives each transfer a connection of its own, where a lost packet holds up nothing else.
	Bulk bool
}

// Request is a call or a stream, encoded.
type Request struct {
	Name string
	Body []byte

	idempotent, bulk, duplex bool // see Call.Idempotent, Stream.Bulk and Stream.Dial
}

// Sender has a node answer a request. An error that the node answered is an *Error; one without an answer is
// errdefs.ErrUnavailable, or ctx's. A node that does not know the name answers errdefs.ErrNotImplemented.
type Sender interface {
	Send(ctx context.Context, to node.ID, r Request) (io.ReadCloser, error)
}

// Do makes the call on a node.
func (c Call[Req, Resp]) Do(ctx context.Context, s Sender, to node.ID, req Req) (resp Resp, err error) {
	r, err := send(ctx, s, to, Request{Name: c.Name, idempotent: c.Idempotent}, req)
	if err != nil {
		return resp, err
	}
	defer r.Close()

	limit := cmp.Or(c.MaxResponse, maxBody)
	b, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	switch {
	case err != nil:
		return resp, err
	case len(b) > limit:
		return resp, fmt.Errorf("call %s on node %s: response above %d bytes: %w", c.Name, to, limit, errdefs.ErrInvalidArgument)
	}

	if err := json.Unmarshal(b, &resp); err != nil {
		return resp, fmt.Errorf("call %s on node %s: read response: %w: %w", c.Name, to, err, errdefs.ErrInvalidArgument)
	}
	return resp, nil
}

// DoAll makes the call on several nodes at once. It returns the responses that arrive before ctx ends, and the others' errors.
func (c Call[Req, Resp]) DoAll(ctx context.Context, s Sender, to []node.Node, req Req) (map[node.ID]Resp, error) {
	answers, errs := make([]Resp, len(to)), make([]error, len(to))

	var wg sync.WaitGroup
	for i, n := range to {
		wg.Go(func() { answers[i], errs[i] = c.Do(ctx, s, n.ID, req) })
	}
	wg.Wait()

	out := map[node.ID]Resp{}
	for i, n := range to {
		if errs[i] == nil {
			out[n.ID] = answers[i]
		} else {
			errs[i] = fmt.Errorf("node %s: %w", n.Name, errs[i])
		}
	}
	return out, errors.Join(errs...)
}

// Open opens the stream on a node. Reads end with io.EOF, the node's *Error, or errdefs.ErrUnavailable if the connection
// broke. Closing the stream or canceling ctx also stops the handler.
func (st Stream[Req]) Open(ctx context.Context, s Sender, to node.ID, req Req) (io.ReadCloser, error) {
	return send(ctx, s, to, Request{Name: st.Name, idempotent: true, bulk: st.Bulk}, req)
}

// Dial is Open for a stream whose handler returns an io.ReadWriteCloser. ctx bounds only the opening. When either end closes
// the stream, both directions end, and no reason is passed on.
func (st Stream[Req]) Dial(ctx context.Context, s Sender, to node.ID, req Req) (io.ReadWriteCloser, error) {
	r, err := send(ctx, s, to, Request{Name: st.Name, idempotent: true, bulk: st.Bulk, duplex: true}, req)
	if err != nil {
		return nil, err
	}

	both, ok := r.(io.ReadWriteCloser)
	if !ok {
		r.Close()
		return nil, errReadOnly
	}
	return both, nil
}

var errReadOnly = fmt.Errorf("that stream can only be read: %w", errdefs.ErrInvalidArgument)

func send[Req any](ctx context.Context, s Sender, to node.ID, r Request, req Req) (_ io.ReadCloser, err error) {
	if r.Body, err = json.Marshal(req); err != nil {
		return nil, fmt.Errorf("call %s: %w", r.Name, err)
	}
	return s.Send(ctx, to, r)
}
