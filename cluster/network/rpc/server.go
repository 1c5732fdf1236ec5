package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
)

// The constants of the wire format.
const (
	pathPrefix     = "/v1/"
	trailerError   = "Minictl-Error"  // carries the error of a stream that has begun
	maxTrailerText = 512              // keeps it, escaped, within the 4 KiB that net/http reads of one
	duplexProtocol = "minictl-duplex" // the Upgrade header of Stream.Dial
)

const (
	// MaxStreams is how many streams a worker may have open at a time on another host.
	MaxStreams = 128
	// MaxManagerStreams is the same for a manager, which reads the log of each of a host's containers through a stream of its own.
	MaxManagerStreams = 2048
	// streamBuffer is how many bytes go out together.
	streamBuffer = 64 << 10
)

// Limits for unauthenticated callers. The size fits a host with ten thousand routes. The time covers request and
// response, because net/http cancels the call when ReadTimeout expires.
const (
	strangersBody = 256 << 10
	strangersTime = 30 * time.Second
)

// ServerConfig describes a Server.
type ServerConfig struct {
	Log *slog.Logger
	// Find is Handlers.Find.
	Find func(name string) (Handler, error)
	// Peer returns the node at the other end of a connection.
	Peer func(net.Conn) node.ID
	// Member is asked at every request, because a node's rights can change while its connection is open.
	Member func(node.ID) (node.Node, bool)
	// Strangers applies the limits for unauthenticated callers.
	Strangers bool
}

// Server answers the requests that arrive on one listener.
type Server struct {
	cfg     ServerConfig
	http    *http.Server
	maxBody int64
	done    chan struct{}

	mu      sync.Mutex
	streams map[node.ID][]*context.CancelCauseFunc // that are open, by caller
}

type connKey struct{}

// NewServer returns a Server.
func NewServer(cfg ServerConfig) *Server {
	s := &Server{cfg: cfg, maxBody: maxBody, done: make(chan struct{}), streams: map[node.ID][]*context.CancelCauseFunc{}}
	s.http = &http.Server{
		Handler:           http.HandlerFunc(s.serve),
		ReadHeaderTimeout: 10 * time.Second,
		ErrorLog:          slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug), // broken connections, nothing else
		ConnContext:       func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
	if cfg.Strangers {
		s.maxBody, s.http.ReadTimeout, s.http.IdleTimeout = strangersBody, strangersTime, strangersTime
	}
	return s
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

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	w.Header()["Date"], w.Header()["Content-Type"] = nil, nil // nobody reads them, and they are longer than most answers

	if err := s.answer(w, r); err != nil {
		w.WriteHeader(http.StatusInternalServerError)
		w.Write(encodeError(err, maxText))
	}
}

// answer returns an error only before it has written to w.
func (s *Server) answer(w http.ResponseWriter, r *http.Request) error {
	h, err := s.cfg.Find(strings.TrimPrefix(r.URL.Path, pathPrefix))
	if err != nil {
		return err
	}

	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, s.maxBody))
	if err != nil {
		return fmt.Errorf("read request %s: %w: %w", h.Name, err, errdefs.ErrInvalidArgument)
	}

	conn := r.Context().Value(connKey{}).(net.Conn)
	id := s.cfg.Peer(conn)

	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)

	// A revocable request is canceled when its caller is demoted or removed. Register it before h.Serve checks the
	// caller's rights, so that a Revoke in between cannot miss it.
	if h.Revocable {
		if limit := s.maxStreamsOf(id); !s.enter(id, &cancel, limit) {
			return fmt.Errorf("%s: %d streams are open to that host already: %w", h.Name, limit, errdefs.ErrResourceExhausted)
		}
		defer s.leave(id, &cancel)
	}

	var member *node.Node
	if n, ok := s.cfg.Member(id); ok {
		member = &n
	}
	source, _ := conn.RemoteAddr().(*net.TCPAddr) // nil unless it is TCP, which gives the zero address

	out, err := h.Serve(From(ctx, id, member, source.AddrPort().Addr()), body)
	if err != nil {
		return err
	}

	if !h.streams {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		io.Copy(w, out) // a caller that has gone needs no error
		return nil
	}

	end := sync.OnceFunc(func() { out.Close() })
	defer end()
	defer context.AfterFunc(ctx, end)()

	if r.Header.Get("Upgrade") == duplexProtocol {
		return splice(w, out, end)
	}
	if err := copyFlush(ctx, w, out); err != nil {
		w.Header().Set(http.TrailerPrefix+trailerError, string(encodeError(err, maxTrailerText)))
	}
	return nil
}

// copyFlush copies from to w, flushing after each read. A stream that ctx has cut short must not pass for complete.
func copyFlush(ctx context.Context, w http.ResponseWriter, from io.Reader) error {
	out, b := http.NewResponseController(w), make([]byte, streamBuffer)
	w.Header().Set("Content-Type", "application/octet-stream")

	for out.Flush() == nil { // the first flush sends the headers, for which the caller's Stream.Open waits
		n, err := from.Read(b)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		w.Write(b[:n]) // if it fails, so does Flush
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// splice takes over the connection, and copies between it and s until either ends. end closes s.
func splice(w http.ResponseWriter, s io.Reader, end func()) error {
	in, ok := s.(io.Writer)
	if !ok {
		return errReadOnly
	}

	conn, _, err := http.NewResponseController(w).Hijack() // nothing is buffered: the caller waits for the answer
	if err != nil {
		return err
	}
	io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: "+duplexProtocol+"\r\n\r\n")

	relay := func(to io.Writer, from io.Reader) {
		io.Copy(to, from) // the two ends notice what is missing
		end()
		conn.Close()
	}

	var wg sync.WaitGroup
	wg.Go(func() { relay(in, conn) })
	relay(conn, s)
	wg.Wait()

	return nil
}

func (s *Server) maxStreamsOf(id node.ID) int {
	if member, isMember := s.cfg.Member(id); isMember && !member.IsWorker() {
		return MaxManagerStreams
	}
	return MaxStreams
}

// enter registers a request's cancel function for Revoke. It returns false if the node has limit streams open already.
func (s *Server) enter(id node.ID, stream *context.CancelCauseFunc, limit int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()

	room := len(s.streams[id]) < limit
	if room {
		s.streams[id] = append(s.streams[id], stream)
	}
	return room
}

func (s *Server) leave(id node.ID, stream *context.CancelCauseFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.streams[id] = slices.DeleteFunc(s.streams[id], func(other *context.CancelCauseFunc) bool { return other == stream })
}

// Revoke ends the Revocable requests of a node that has just lost rights.
func (s *Server) Revoke(id node.ID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, cancel := range s.streams[id] {
		(*cancel)(fmt.Errorf("the stream was cut off, because its reader was demoted or removed: %w", errdefs.ErrPermissionDenied))
	}
}
