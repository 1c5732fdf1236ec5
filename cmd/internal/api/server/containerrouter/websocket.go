package containerrouter

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"sync"

	"github.com/containerd/errdefs"
	"golang.org/x/net/websocket"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// containerAttachWS attaches over a websocket (RFC 6455), for browser clients. The output is never framed: stdout and
// stderr arrive as plain messages, in order.
func (rt *Router) containerAttachWS(w http.ResponseWriter, r *router.Request) error {
	if err := checkOrigin(r.Request); err != nil {
		return err
	}

	opts, err := parseAttachOptions(r)
	if err != nil {
		return err
	}
	if !r.Version.Since(42) { // before API 1.42, docker ignored these parameters
		opts.Stdin, opts.Stdout, opts.Stderr = true, true, true
	}

	ctx, cancel := r.HijackContext()
	defer cancel()

	stream, tty, err := rt.attach(ctx, r.Name, opts)
	if err != nil {
		return err
	}

	stream = streaming.Reframed(stream, tty, true)
	closeStream := sync.OnceFunc(func() { _ = stream.Close() })
	defer closeStream()
	server := websocket.Server{Handler: func(conn *websocket.Conn) {
		if r.Version.Since(28) {
			conn.PayloadType = websocket.BinaryFrame // output need not be text
		}
		pumpMessages(ctx, conn, stream, closeStream, opts.Stdin)
	}}
	server.ServeHTTP(w, r.Request)
	return nil
}

// checkOrigin rejects cross-origin requests. Browsers do not apply the same-origin policy to websockets.
func checkOrigin(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return nil
	}
	if u, err := url.Parse(origin); err != nil || u.Host != r.Host {
		return errdefs.ErrPermissionDenied.WithMessage("a page of " + input.Quote(origin) + " may not attach to containers")
	}
	return nil
}

// pumpMessages copies both ways until the output ends or the client disconnects. A websocket has no half-close.
func pumpMessages(ctx context.Context, conn *websocket.Conn, stream api.Stream, closeStream func(), stdin bool) {
	stop := context.AfterFunc(ctx, closeStream)
	defer stop()

	var inputCopy sync.WaitGroup
	inputCopy.Go(func() {
		defer closeStream()
		if stdin {
			_, _ = io.Copy(struct{ io.Writer }{stream}, conn)
		}
		_, _ = io.Copy(io.Discard, conn)
	})
	_, _ = io.Copy(conn, struct{ io.Reader }{stream})
	_ = conn.Close()
	inputCopy.Wait()
}
