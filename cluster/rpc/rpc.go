package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/containerd/errdefs"
)

// maxBody bounds a request or response: the record snapshots of a full cluster are some megabytes.
const maxBody = 64 << 20

// Limits for unauthenticated callers. The size fits a host with ten thousand routes. The time covers request and
// response, because net/http cancels the call when ReadTimeout expires.
const (
	strangersBody = 256 << 10
	strangersTime = 30 * time.Second
)

const pathPrefix = "/v1/"

// ErrStarting answers a request that needs more of the daemon than has started.
var ErrStarting = fmt.Errorf("this host's daemon is starting: %w", errdefs.ErrUnavailable)

// Server answers the calls that arrive on one listener.
type Server struct {
	mux     *http.ServeMux
	http    *http.Server
	body    int64 // bytes of the largest request
	streams streamCount
	allow   func(peer, name string) error
	calls   []string
	done    chan struct{}
}

type (
	peerKey   struct{}
	sourceKey struct{}
)

// NewServer returns a server without calls. peer returns the node ID at the other end of a connection. allow is
// asked before every call, because a peer's rights can change while its connection is open.
func NewServer(peer func(net.Conn) string, allow func(peer, name string) error, log *slog.Logger) *Server {
	mux := http.NewServeMux()
	return &Server{mux: mux, allow: allow, body: maxBody, done: make(chan struct{}), http: &http.Server{
		Handler:           mux,
		ReadHeaderTimeout: 10 * time.Second,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug), // broken connections, nothing else
		ConnContext: func(ctx context.Context, c net.Conn) context.Context {
			return context.WithValue(context.WithValue(ctx, peerKey{}, peer(c)), sourceKey{}, c.RemoteAddr())
		},
	}}
}

// ForStrangers applies the limits for unauthenticated callers and returns s.
func (s *Server) ForStrangers() *Server {
	s.body, s.http.ReadTimeout, s.http.IdleTimeout = strangersBody, strangersTime, strangersTime
	return s
}

// Peer returns the caller's node ID from a handler's context.
func Peer(ctx context.Context) string {
	id, _ := ctx.Value(peerKey{}).(string)
	return id
}

// Source returns the address that the caller's connection comes from, if that is TCP.
func Source(ctx context.Context) netip.Addr {
	addr, _ := ctx.Value(sourceKey{}).(*net.TCPAddr)
	return addr.AddrPort().Addr()
}

// Handle registers fn under a call's name, before Serve.
func Handle[Req, Resp any](s *Server, name string, fn func(context.Context, Req) (Resp, error)) {
	s.calls = append(s.calls, name)
	s.mux.HandleFunc("POST "+pathPrefix+name, func(w http.ResponseWriter, r *http.Request) {
		if err := s.allow(Peer(r.Context()), name); err != nil {
			respond(w, http.StatusForbidden, toError(err))
			return
		}

		var req Req
		b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, s.body))
		if err == nil {
			err = decode(b, &req)
		}
		if err != nil {
			respond(w, http.StatusBadRequest, toError(fmt.Errorf("read request %s: %w: %w", name, err, errdefs.ErrInvalidArgument)))
			return
		}

		resp, err := fn(r.Context(), req)
		if err != nil {
			respond(w, http.StatusInternalServerError, toError(err))
			return
		}
		respond(w, http.StatusOK, resp)
	})
}

// Calls returns the names of the registered calls.
func (s *Server) Calls() []string { return s.calls }

func respond(w http.ResponseWriter, status int, v any) {
	b, err := json.Marshal(v)
	if err != nil {
		status, b = http.StatusInternalServerError, []byte(`{"class":"unknown","message":"response could not be encoded"}`)
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	w.Write(b)
}

func decode(b []byte, v any) error {
	if len(bytes.TrimSpace(b)) == 0 {
		return errors.New("empty body")
	}
	return json.Unmarshal(b, v)
}

// Serve answers until the listener or the server is closed.
func (s *Server) Serve(l net.Listener) {
	defer close(s.done)
	s.http.Serve(l)
}

// Close ends Serve and breaks off the calls in progress.
func (s *Server) Close() error {
	err := s.http.Close()
	<-s.done
	if errors.Is(err, net.ErrClosed) { // its connections may have been closed under it
		return nil
	}
	return err
}

// Dialer opens a connection to a node.
type Dialer func(ctx context.Context, id string) (net.Conn, error)

// Client calls other nodes over connections that it keeps open.
type Client struct {
	http      *http.Client
	transport *http.Transport
}

// NewClient makes a client.
func NewClient(dial Dialer) *Client {
	t := &http.Transport{
		DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
			id, _, err := net.SplitHostPort(addr)
			if err != nil {
				return nil, err
			}
			return dial(ctx, id)
		},
		MaxIdleConnsPerHost: 8,
		DisableCompression:  true,
	}
	return &Client{transport: t, http: &http.Client{Transport: t}}
}

// Close drops the idle connections.
func (c *Client) Close() { c.transport.CloseIdleConnections() }

// Call calls name on node id. An error that the node answered is an *Error; one without an answer is
// errdefs.ErrUnavailable, or ctx's. idempotent calls are repeated once by the HTTP client if a connection that was kept
// open turns out to be dead.
func Call[Req, Resp any](ctx context.Context, c *Client, id, name string, req Req, idempotent bool) (resp Resp, err error) {
	res, err := c.post(ctx, id, name, req, idempotent)
	if err != nil {
		return resp, err
	}
	defer res.Body.Close()

	body, err := io.ReadAll(io.LimitReader(res.Body, maxBody+1))
	switch {
	case err != nil:
		return resp, fmt.Errorf("call %s on node %s: %w: %w", name, id, err, errdefs.ErrUnavailable)
	case len(body) > maxBody:
		return resp, fmt.Errorf("call %s on node %s: response above %d bytes: %w", name, id, maxBody, errdefs.ErrInvalidArgument)
	case res.StatusCode != http.StatusOK:
		return resp, decodeError(body, res.StatusCode)
	}

	if err := decode(body, &resp); err != nil {
		return resp, fmt.Errorf("call %s on node %s: read response: %w", name, id, err)
	}
	return resp, nil
}

// post sends a request and returns the response with its body unread.
func (c *Client) post(ctx context.Context, id, name string, req any, idempotent bool) (*http.Response, error) {
	hr, err := newRequest(ctx, id, name, req, idempotent)
	if err != nil {
		return nil, err
	}
	return c.do(hr, id, name)
}

func newRequest(ctx context.Context, id, name string, req any, idempotent bool) (*http.Request, error) {
	b, err := json.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", name, err)
	}
	hr, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+id+pathPrefix+name, bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("call %s on node %s: %w", name, id, err)
	}
	hr.Header.Set("Content-Type", "application/json")
	if idempotent {
		hr.Header["X-Idempotency-Key"] = nil // a nil value enables retries without sending the header
	}
	return hr, nil
}

func (c *Client) do(hr *http.Request, id, name string) (*http.Response, error) {
	res, err := c.http.Do(hr)
	switch ctx := hr.Context(); {
	case err == nil:
		return res, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("call %s on node %s: %w", name, id, ctx.Err())
	}
	return nil, fmt.Errorf("call %s on node %s: %w: %w", name, id, err, errdefs.ErrUnavailable)
}
