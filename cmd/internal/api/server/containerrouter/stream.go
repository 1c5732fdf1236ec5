package containerrouter

import (
	"context"
	"encoding/json"
	"io"
	"net/http"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/term"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// containerWait sends its header as soon as the wait is registered. docker run calls wait before start, and blocks
// until it has read that header.
func (rt *Router) containerWait(w http.ResponseWriter, r *router.Request) error {
	condition := container.WaitConditionNotRunning
	if text := r.Query.Get("condition"); text != "" {
		condition = container.WaitCondition(text)
	}

	switch condition {
	case container.WaitConditionNotRunning, container.WaitConditionNextExit, container.WaitConditionRemoved:
	default:
		return apierror.Invalid("invalid condition: %s", input.Quote(string(condition)))
	}

	results, err := rt.Backend.ContainerWait(r.Context(), r.Name, condition)
	if err != nil {
		return err
	}

	w.Header().Set("Content-Type", "application/json")
	if r.Version.Since(30) { // older clients treat the header as the exit
		w.WriteHeader(http.StatusOK)
		streaming.Flush(w)
	}

	select {
	case result, ok := <-results:
		if !ok {
			return io.ErrUnexpectedEOF // a back-end bug; the client must not read "exit code 0"
		}
		_ = json.NewEncoder(w).Encode(result)
	case <-r.Context().Done():
	}
	return nil
}

// containerAttach answers 101 only when the stream is registered, so that a start after it loses no output.
func (rt *Router) containerAttach(w http.ResponseWriter, r *router.Request) error {
	opts, err := parseAttachOptions(r)
	if err != nil {
		return err
	}

	ctx, cancel := r.HijackContext()
	defer cancel()

	stream, tty, err := rt.attach(ctx, r.Name, opts)
	if err != nil {
		return err
	}

	r.DiscardBody()
	conn, err := streaming.Hijack(w, r.Request, r.StreamContentType(tty))
	if err != nil {
		_ = stream.Close()
		return err
	}

	conn.Pump(ctx, stream, opts.Stdin)
	return nil
}

// attach returns a container's streams and reports whether they belong to a terminal, whose output is not framed.
func (rt *Router) attach(ctx context.Context, name string, opts api.AttachOptions) (_ api.Stream, tty bool, err error) {
	if tty, err = rt.Backend.ContainerTTY(ctx, name); err != nil {
		return nil, false, err
	}
	stream, err := rt.Backend.ContainerAttach(ctx, name, opts)
	return stream, tty, err
}

// parseAttachOptions parses the parameters shared by the hijacked and the websocket attach.
func parseAttachOptions(r *router.Request) (api.AttachOptions, error) {
	keys := r.Query.Get("detachKeys")
	if keys != "" {
		if _, err := term.ToBytes(keys); err != nil {
			return api.AttachOptions{}, apierror.Invalid("Invalid detach keys (%s) provided", input.Clip(keys))
		}
	}
	return api.AttachOptions{
		Stream:     r.BoolParam("stream"),
		Logs:       r.BoolParam("logs"),
		DetachKeys: keys,
		Stdin:      r.BoolParam("stdin"),
		Stdout:     r.BoolParam("stdout"),
		Stderr:     r.BoolParam("stderr"),
	}, nil
}

// containerLogs validates the request before writing, because the status cannot change afterwards.
func (rt *Router) containerLogs(w http.ResponseWriter, r *router.Request) error {
	opts, err := r.LogsOptions()
	if err != nil {
		return err
	}
	tty, err := rt.Backend.ContainerTTY(r.Context(), r.Name)
	if err != nil {
		return err
	}
	return r.SendLogs(w, opts, tty, func(out *streaming.Flusher) error {
		return rt.Backend.ContainerLogs(r.Context(), r.Name, opts, out)
	})
}
