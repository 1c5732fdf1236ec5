package rpc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// Callers says which hosts may make a call.
type Callers int

// The callers, fewest first. A call that names none is denied to all.
const (
	Managers Callers = iota + 1
	Members          // the handler restricts a worker to its own data
	Anyone           // the handler authenticates the caller
)

// caller is another host that is being served.
type caller struct {
	id     node.ID    // empty for a joining host
	member *node.Node // its node record at the time of this request; nil if it is no member
	source netip.Addr
}

type callerKey struct{}

// From returns the context in which a handler serves the node id. member is its record, or nil.
func From(ctx context.Context, id node.ID, member *node.Node, source netip.Addr) context.Context {
	return context.WithValue(ctx, callerKey{}, &caller{id, member, source})
}

func callerOf(ctx context.Context) *caller {
	c, _ := ctx.Value(callerKey{}).(*caller)
	return c
}

// Peer returns the node that a handler serves, or "" if this host asks itself.
func Peer(ctx context.Context) node.ID { return cmp.Or(callerOf(ctx), &caller{}).id }

// Source returns the address at the other end of the caller's connection, if that is TCP.
func Source(ctx context.Context) netip.Addr { return cmp.Or(callerOf(ctx), &caller{}).source }

// check returns an error unless c, which is nil for this host, may make the named call.
func (may Callers) check(c *caller, name string) error {
	switch {
	case may != Managers && may != Members && may != Anyone:
		return fmt.Errorf("no rule lets anybody call %s: %w", name, errdefs.ErrPermissionDenied)
	case may == Anyone || c == nil:
		return nil
	case c.member == nil:
		return fmt.Errorf("only members may call %s, and that host is no member: %w", name, errdefs.ErrPermissionDenied)
	case may == Managers && c.member.IsWorker():
		return fmt.Errorf("only managers may call %s, and %s is a worker: %w", name, c.member.Name, errdefs.ErrPermissionDenied)
	}
	return nil
}

// Handler serves one Call or Stream.
type Handler struct {
	Name    string
	Callers Callers

	// Revocable requests count towards the caller's limit of streams, and end when the caller is demoted or removed. All streams are
	// revocable.
	Revocable bool

	streams bool // the answer is a Stream's, which is sent as it is read
	serve   func(ctx context.Context, body []byte) (io.ReadCloser, error)
}

// Handle returns the handler that answers the call with fn.
func (c Call[Req, Resp]) Handle(fn func(context.Context, Req) (Resp, error)) Handler {
	h := Stream[Req]{Name: c.Name, Callers: c.Callers}.Handle(func(ctx context.Context, req Req) (io.ReadCloser, error) {
		resp, err := fn(ctx, req)
		if err != nil {
			return nil, err
		}

		b, err := json.Marshal(resp)
		return io.NopCloser(bytes.NewReader(b)), err
	})
	h.Revocable, h.streams = false, false

	return h
}

// Handle returns the handler that serves the stream with what fn returns. That reader's error, if not io.EOF, is passed on to
// the caller. It is closed when ctx ends, even during a Read.
func (st Stream[Req]) Handle(fn func(context.Context, Req) (io.ReadCloser, error)) Handler {
	return Handler{st.Name, st.Callers, true, true, func(ctx context.Context, body []byte) (io.ReadCloser, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, fmt.Errorf("read request %s: %w: %w", st.Name, err, errdefs.ErrInvalidArgument)
		}
		return fn(ctx, req)
	}}
}

// Produce returns a stream of what fn writes. Closing it ends fn's context.
func Produce(ctx context.Context, fn func(context.Context, io.Writer) error) io.ReadCloser {
	ctx, cancel := context.WithCancel(ctx)
	r, w := io.Pipe()
	go func() { w.CloseWithError(fn(ctx, w)) }()

	return closer{r, func() { cancel(); r.Close() }}
}

// Serve answers a request, if the caller in ctx may make it.
func (h Handler) Serve(ctx context.Context, body []byte) (io.ReadCloser, error) {
	if err := h.Callers.check(callerOf(ctx), h.Name); err != nil {
		return nil, err
	}
	return h.serve(ctx, body)
}

// Handlers are what a host serves.
type Handlers []Handler

// Find returns the handler of a name.
func (hs Handlers) Find(name string) (Handler, error) {
	if i := slices.IndexFunc(hs, func(h Handler) bool { return h.Name == name }); i >= 0 {
		return hs[i], nil
	}
	return Handler{}, fmt.Errorf("%s: %w", name, errUnknown)
}

// Send implements Sender for a host's calls to itself.
func (hs Handlers) Send(ctx context.Context, _ node.ID, r Request) (io.ReadCloser, error) {
	h, err := hs.Find(r.Name)
	if err != nil {
		return nil, err
	}

	ctx = context.WithValue(ctx, callerKey{}, (*caller)(nil)) // ctx may come from another host's call
	// A two-way stream outlives ctx, which bounds only its opening.
	if r.duplex {
		return h.Serve(ctx, r.Body)
	}

	ctx, cancel := context.WithCancel(ctx)
	out, err := h.Serve(ctx, r.Body)
	if err != nil {
		cancel()
		return nil, err
	}

	context.AfterFunc(ctx, func() { out.Close() })
	return closer{out, cancel}, nil
}

type closer struct {
	io.Reader
	close func()
}

// Close implements io.Closer.
func (c closer) Close() error {
	c.close()
	return nil
}
