package rpc

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// Dialer opens a stream or a connection to a node.
type Dialer func(ctx context.Context, id node.ID) (net.Conn, error)

// Client sends requests to other nodes.
type Client struct{ usual, bulk *http.Transport }

// NewClient returns a Client. bulk opens separate connections for large transfers (Stream.Bulk), and may be nil if
// there are none. usual serves all other requests.
func NewClient(usual, bulk Dialer) *Client { return &Client{newTransport(usual), newTransport(bulk)} }

// newTransport keeps a few idle streams, because opening and closing one takes more packets than a call does.
func newTransport(dial Dialer) *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			id, _, _ := strings.Cut(addr, ":")
			return dial(ctx, node.ID(id))
		},
		MaxIdleConnsPerHost: 8,
		DisableCompression:  true,
	}
}

// Close closes the idle connections.
func (c *Client) Close() {
	c.usual.CloseIdleConnections()
	c.bulk.CloseIdleConnections()
}

// Send implements Sender. It posts the request over HTTP, with the node's ID as the host name. For a duplex request it
// upgrades the connection, so that the result can be written to as well.
func (c *Client) Send(ctx context.Context, to node.ID, r Request) (io.ReadCloser, error) {
	out := &response{ctx: ctx, what: "call " + r.Name + " on node " + string(to)}
	hr, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+string(to)+pathPrefix+r.Name, bytes.NewReader(r.Body))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", out.what, err)
	}

	hr.Header.Set("User-Agent", "") // which leaves it out

	transport := c.usual
	if r.bulk {
		transport = c.bulk
	}
	if r.idempotent {
		hr.Header["X-Idempotency-Key"] = nil // a nil value enables retries without sending the header
	}
	if r.duplex {
		hr.Header.Set("Connection", "Upgrade")
		hr.Header.Set("Upgrade", duplexProtocol)
	}

	switch out.Response, err = transport.RoundTrip(hr); {
	case err != nil:
		return nil, out.broken(err)
	case out.StatusCode == http.StatusOK:
		return out, nil
	case out.StatusCode == http.StatusSwitchingProtocols && r.duplex:
		return out.Body, nil
	}
	defer out.Body.Close()

	// The body is an encoded error. The small size limit for unauthenticated requests is enough for that too.
	b, err := io.ReadAll(io.LimitReader(out, strangersBody))
	return nil, cmp.Or(err, decodeError(b, out.StatusCode))
}

// response is the caller's end of an answer.
type response struct {
	*http.Response
	ctx  context.Context // of the request, which ends its body
	what string
}

// Read implements io.Reader.
func (r *response) Read(b []byte) (int, error) {
	n, err := r.Body.Read(b)
	switch {
	case err == nil:
		return n, nil
	case err != io.EOF: // the error of a broken connection may wrap it
		return n, r.broken(err)
	}

	// A handler that fails after status 200 has been sent reports its error in an HTTP trailer.
	if failed := r.Trailer.Get(trailerError); failed != "" {
		return n, decodeError([]byte(failed), r.StatusCode)
	}
	return n, io.EOF
}

// Close implements io.Closer.
func (r *response) Close() error { return r.Body.Close() }

// broken returns the error for a request that has got no answer, or only a part.
func (r *response) broken(err error) error {
	if r.ctx.Err() != nil {
		return fmt.Errorf("%s: %w", r.what, r.ctx.Err())
	}
	if errors.Is(err, io.EOF) { // callers must not mistake a broken connection for the end of the answer
		err = io.ErrUnexpectedEOF
	}
	return fmt.Errorf("%s: %w: %w", r.what, err, errdefs.ErrUnavailable)
}
