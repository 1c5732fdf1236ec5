package server

import (
	"context"
	"net"
	"net/http"

	"github.com/moby/moby/api/types/common"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/forward"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// execRoutes serve docker exec, and its relatives port-forward and compose run.
func (s *server) execRoutes() []route {
	return []route{
		{"POST", "/containers/{id}/exec", s.execCreate},
		{"POST", "/exec/{id}/start", s.execStart},
		{"POST", "/exec/{id}/resize", s.execResize},
		{"GET", "/exec/{id}/json", s.execInspect},
		{"POST", "/containers/{id}/forward", s.containerForward},
		{"POST", api.OneOffPath, s.inSwarm(s.oneOff)},
	}
}

// execCreate records the command without starting it. The back end returns 409 if the container is not running.
func (s *server) execCreate(w http.ResponseWriter, c *call) error {
	var req container.ExecCreateRequest
	if err := c.body(w, &req); err != nil {
		return err
	}
	if len(req.Cmd) == 0 {
		return apierror.Invalid("No exec command specified")
	}
	ctx, cancel := c.detached()
	defer cancel()
	id, err := s.Exec.ExecCreate(ctx, c.name, req)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusCreated, common.IDResponse{ID: id})
}

// execStart frames the output according to the request's Tty, whether or not the process has a terminal. docker does
// the same, and docker-py relies on it.
//
// It answers 101 before the process starts, because clients report any other status as "unable to upgrade". A failed
// start is therefore reported in the stream and in ExecInspect's exit code.
func (s *server) execStart(w http.ResponseWriter, c *call) error {
	var req container.ExecStartRequest
	if err := c.body(w, &req); err != nil {
		return err
	}

	info, err := s.Exec.ExecInspect(c.Context(), c.name)
	if err != nil {
		return err
	}

	tty := info.ProcessConfig != nil && info.ProcessConfig.Tty
	if !req.Tty || !c.since(42) {
		req.ConsoleSize = nil
	}

	if req.Detach {
		return s.execDetached(w, c, req)
	}

	ctx, cancel := c.streaming()
	defer cancel()

	conn, err := streaming.Hijack(w, c.Request, c.streamType(req.Tty))
	if err != nil {
		return err
	}

	stream, err := s.Exec.ExecStart(ctx, c.name, req)
	if err != nil {
		s.Log.Debug("exec did not start", "exec", input.Clip(c.name), "err", err)
		_, _ = conn.Write(streaming.Frame(req.Tty, streaming.Stdout, message(err)+"\r\n"))
		_ = conn.Close()
		return nil
	}

	conn.Pump(ctx, streaming.Reframed(stream, tty, req.Tty), true)
	return nil
}

// execDetached responds once the process runs. The connection is not upgraded, so errors get a normal status.
func (s *server) execDetached(w http.ResponseWriter, c *call, req container.ExecStartRequest) error {
	ctx, cancel := c.detached()
	defer cancel()
	stream, err := s.Exec.ExecStart(ctx, c.name, req)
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
func (s *server) execResize(w http.ResponseWriter, c *call) error {
	return c.resize(w, s.Exec.ExecResize)
}

// execInspect is where clients read the exit code when the stream has ended.
func (s *server) execInspect(w http.ResponseWriter, c *call) error {
	info, err := s.Exec.ExecInspect(c.Context(), c.name)
	if err != nil {
		return err
	}
	return writeJSON(w, http.StatusOK, info)
}

// containerForward turns the connection into a tunnel to the container's ports.
func (s *server) containerForward(w http.ResponseWriter, c *call) error {
	if c.Header.Get("Upgrade") == "" { // which no web page can set
		return apierror.Invalid("forwarding ports needs the header Upgrade")
	}

	ctx, cancel := c.streaming()
	defer cancel()

	conn, err := streaming.Hijack(w, c.Request, "application/octet-stream")
	if err != nil {
		return err
	}
	return forward.Serve(ctx, conn.Conn, conn.In, func(ctx context.Context, port uint16) (*net.TCPConn, error) {
		return s.Exec.ContainerDial(ctx, c.name, port)
	})
}
