package containerrouter

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// containerPause freezes a container's processes.
func (rt *Router) containerPause(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerPause(ctx, r.Name)
	})
}

// containerUnpause thaws a container's processes.
func (rt *Router) containerUnpause(w http.ResponseWriter, r *router.Request) error {
	return r.RunDetached(w, http.StatusNoContent, func(ctx context.Context) error {
		return rt.Backend.ContainerUnpause(ctx, r.Name)
	})
}

// containerUpdate changes limits and restart policy.
func (rt *Router) containerUpdate(w http.ResponseWriter, r *router.Request) error {
	var update container.UpdateConfig
	if err := r.DecodeJSON(w, &update); err != nil {
		return err
	}
	ignored := r.Version.DowngradeUpdate(&update)

	ctx, cancel := r.DetachedContext()
	defer cancel()

	response, err := rt.Backend.ContainerUpdate(ctx, r.Name, update)
	if err != nil {
		return err
	}

	response.Warnings = router.OrEmpty(append(response.Warnings, ignored...))
	return router.WriteJSON(w, http.StatusOK, response)
}

// containerTop lists processes, by default as ps -ef does.
func (rt *Router) containerTop(w http.ResponseWriter, r *router.Request) error {
	top, err := rt.Backend.ContainerTop(r.Context(), r.Name, r.Query.Get("ps_args"))
	if err != nil {
		return err
	}
	return router.WriteJSON(w, http.StatusOK, top)
}

// containerStats streams JSON documents by default, as docker does. The header waits for the first sample, so that an
// error still gets its own status.
func (rt *Router) containerStats(w http.ResponseWriter, r *router.Request) error {
	stream := !r.Query.Has("stream") || r.BoolParam("stream")
	oneShot := r.BoolParam("one-shot")
	if stream && oneShot {
		return apierror.Invalid("cannot have stream=true and one-shot=true")
	}

	out := &streaming.Flusher{W: w}
	enc := json.NewEncoder(out)
	begun := false
	return rt.Backend.ContainerStats(r.Context(), r.Name, stream, oneShot, func(sample container.StatsResponse) error {
		if !begun {
			w.Header().Set("Content-Type", "application/json")
			out.Begin()
			begun = true
		}
		return enc.Encode(sample)
	})
}

// containerResize sets the terminal's size in characters. Docker run repeats it until the container runs.
func (rt *Router) containerResize(w http.ResponseWriter, r *router.Request) error {
	return resizeTerminal(w, r, rt.Backend.ContainerResize)
}

// resizeFunc sets the terminal size of a container or an exec.
type resizeFunc func(ctx context.Context, ref string, height, width uint32) error

// resizeTerminal parses a terminal size and applies it to the container or exec named in the path.
func resizeTerminal(w http.ResponseWriter, r *router.Request, apply resizeFunc) error {
	height, err := terminalDimension(r, "h", "height")
	if err != nil {
		return err
	}
	width, err := terminalDimension(r, "w", "width")
	if err != nil {
		return err
	}

	if err := apply(r.Context(), r.Name, height, width); err != nil {
		return err
	}
	w.WriteHeader(http.StatusOK)
	return nil
}

// terminalDimension parses the parameter key as a number of characters. dimension is "height" or "width".
func terminalDimension(r *router.Request, key, dimension string) (uint32, error) {
	text := r.Query.Get(key)
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return 0, apierror.Invalid("invalid resize %s %s: %v", dimension, input.Quote(text), errors.Unwrap(err))
	}
	if n < 0 || n > math.MaxUint32 {
		return 0, apierror.Invalid("invalid resize %s %s: %v", dimension, input.Quote(text), strconv.ErrRange)
	}
	return uint32(n), nil
}
