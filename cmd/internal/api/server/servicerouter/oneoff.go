package servicerouter

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// OneOffBackend creates the containers of compose run, on any host.
type OneOffBackend interface {
	Create(ctx context.Context, o api.OneOff) (api.OneOffCreated, error)
	End(ctx context.Context, c api.OneOffCreated) error
}

// oneOffCreate creates a container for compose run, and keeps the connection open to notice if the client goes away.
func (rt *Router) oneOffCreate(w http.ResponseWriter, r *router.Request, req api.OneOff) error {
	created, err := rt.OneOff.Create(r.Context(), req)
	if err != nil {
		return err
	}

	ctx, cancel := r.HijackContext()
	defer cancel()

	conn, err := streaming.Hijack(w, r.Request, endpoint.OneOffCreate.ContentType)
	if err == nil {
		defer conn.Close()
		context.AfterFunc(ctx, func() { _ = conn.Close() })
		_ = json.NewEncoder(conn).Encode(created) // if this write fails, so does the read
		// The client sends one byte if the container is to outlive the connection.
		_, err = conn.In.Read(make([]byte, 1))
	}

	// If ctx has ended, the daemon is shutting down, and has closed the connection itself.
	clientIsGone := err != nil && ctx.Err() == nil
	if clientIsGone && req.Remove {
		if err := rt.OneOff.End(ctx, created); err != nil {
			rt.Log.Warn("a one-off container outlives its client", "node", created.Host, "container", created.Container, "err", err)
		}
	}
	return nil
}
