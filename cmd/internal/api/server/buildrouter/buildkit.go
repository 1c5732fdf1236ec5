package buildrouter

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// uploadBuffer is the size of the pieces in which a client's data goes to the builder.
const uploadBuffer = 256 << 10

// builderAPI connects buildx to BuildKit's gRPC API.
func (rt *Router) builderAPI(w http.ResponseWriter, r *router.Request) error {
	return rt.tunnel(w, r, func(ctx context.Context) (io.ReadWriteCloser, error) { return rt.Builder.Dial(ctx) })
}

// builderSession opens the connection over which BuildKit calls the client back.
func (rt *Router) builderSession(w http.ResponseWriter, r *router.Request) error {
	header := map[string][]string{}
	for key, values := range r.Header {
		if strings.HasPrefix(key, "X-Docker-Expose-Session-") {
			header[key] = values
		}
	}
	return rt.tunnel(w, r, func(ctx context.Context) (io.ReadWriteCloser, error) { return rt.Builder.Session(ctx, header) })
}

// tunnel joins the client's connection to the builder's, until either ends.
func (rt *Router) tunnel(w http.ResponseWriter, r *router.Request, open func(context.Context) (io.ReadWriteCloser, error)) error {
	if rt.Builder == nil {
		return apierror.Unsupported("%s", noBuilder)
	}
	if r.Header.Get("Upgrade") != streaming.ProtocolHTTP2 {
		return apierror.Invalid("this route needs the header Upgrade: %s", streaming.ProtocolHTTP2)
	}

	// dockerode sends an empty chunked body. Its final chunk must not reach BuildKit, which expects HTTP/2.
	_, _ = io.Copy(io.Discard, r.Body)

	ctx, cancel := r.HijackContext()
	defer cancel()

	builder, err := open(ctx)
	if err != nil {
		w.Header().Set(api.HeaderBuilderError, r.ExplainError(err))
		return err
	}
	defer builder.Close()

	clientConn, err := streaming.Hijack(w, r.Request, "application/octet-stream")
	if err != nil {
		return err
	}

	var copies sync.WaitGroup
	copies.Go(func() {
		defer cancel()
		// The reader's own WriteTo would pass a context on in pieces of 4 KiB.
		_, _ = io.CopyBuffer(builder, struct{ io.Reader }{clientConn.In}, make([]byte, uploadBuffer))
	})
	copies.Go(func() {
		defer cancel()
		_, _ = io.Copy(clientConn.Conn, builder)
	})

	<-ctx.Done()
	_ = clientConn.Close()
	_ = builder.Close()
	copies.Wait()
	return nil
}
