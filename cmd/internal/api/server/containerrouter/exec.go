package containerrouter

import (
	"context"
	"net"
	"net/http"

	"github.com/moby/moby/api/types/common"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/forward"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// execCreate records the command without starting it. The back end returns 409 if the container is not running.
func (rt *Router) execCreate(w http.ResponseWriter, r *router.Request) error {
	var req container.ExecCreateRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}
	if len(req.Cmd) == 0 {
		return apierror.Invalid("No exec command specified")
	}

	ctx, cancel := r.DetachedContext()
	defer cancel()
	id, err := rt.Exec.ExecCreate(ctx, r.Name, req)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusCreated, common.IDResponse{ID: id})
}

// execStart frames the output according to the request's Tty, whether or not the process has a terminal. docker does
// the same, and docker-py relies on it.
//
// It answers 101 before the process starts, because clients report any other status as "unable to upgrade". A failed
// start is therefore reported in the stream and in ExecInspect's exit code.
func (rt *Router) execStart(w http.ResponseWriter, r *router.Request) error {
	var req container.ExecStartRequest
	if err := r.DecodeJSON(w, &req); err != nil {
		return err
	}

	info, err := rt.Exec.ExecInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}

	tty := info.ProcessConfig != nil && info.ProcessConfig.Tty
	if !req.Tty || !r.Version.Since(42) {
		req.ConsoleSize = nil
	}

	if req.Detach {
		return rt.execDetached(w, r, req)
	}

	ctx, cancel := r.HijackContext()
	defer cancel()

	conn, err := streaming.Hijack(w, r.Request, r.StreamContentType(req.Tty))
	if err != nil {
		return err
	}

	stream, err := rt.Exec.ExecStart(ctx, r.Name, req)
	if err != nil {
		rt.Log.Debug("exec did not start", "exec", input.Clip(r.Name), "err", err)
		_, _ = conn.Write(streaming.Frame(req.Tty, streaming.Stdout, router.ErrorText(err)+"\r\n"))
		_ = conn.Close()
		return nil
	}

	conn.Pump(ctx, streaming.Reframed(stream, tty, req.Tty), true)
	return nil
}

// execDetached responds once the process runs. The connection is not upgraded, so errors get a normal status.
func (rt *Router) execDetached(w http.ResponseWriter, r *router.Request, req container.ExecStartRequest) error {
	ctx, cancel := r.DetachedContext()
	defer cancel()
	stream, err := rt.Exec.ExecStart(ctx, r.Name, req)
	if err != nil {
		return err
	}
	if stream != nil {
		_ = stream.Close()
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// execResize sets the terminal's size in characters.
func (rt *Router) execResize(w http.ResponseWriter, r *router.Request) error {
	return resizeTerminal(w, r, rt.Exec.ExecResize)
}

// execInspect is where clients read the exit code when the stream has ended.
func (rt *Router) execInspect(w http.ResponseWriter, r *router.Request) error {
	info, err := rt.Exec.ExecInspect(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, info)
}

// containerForward turns the connection into a tunnel to the container's ports.
func (rt *Router) containerForward(w http.ResponseWriter, r *router.Request, _ api.None) error {
	// Requiring Upgrade keeps web pages out: a page cannot set that header.
	if r.Header.Get("Upgrade") == "" {
		return apierror.Invalid("forwarding ports needs the header Upgrade")
	}

	ctx, cancel := r.HijackContext()
	defer cancel()

	conn, err := streaming.Hijack(w, r.Request, endpoint.ContainerForward.ContentType)
	if err != nil {
		return err
	}
	return forward.Serve(ctx, conn.Conn, conn.In, func(ctx context.Context, port uint16) (*net.TCPConn, error) {
		return rt.Exec.ContainerDial(ctx, r.Name, port)
	})
}
