package server

import (
	"context"
	"errors"
	"net/http"
	"runtime/debug"

	"github.com/moby/moby/api/types/common"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/advice"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// respondWithError logs a handler's error, and sends it to the client.
func (s *server) respondWithError(w *router.TrackingWriter, r *http.Request, err error) {
	status := apierror.Status(err)
	// 501 and 503 are no failures of the daemon, and the client is told the reason.
	isExpected := status == http.StatusNotImplemented || status == http.StatusServiceUnavailable
	if status >= http.StatusInternalServerError && !isExpected {
		s.log.Error("request failed", "method", r.Method, "path", input.Clip(r.URL.Path), "status", status, "err", err)
	} else {
		s.log.Debug("request refused", "method", r.Method, "path", input.Clip(r.URL.Path), "status", status, "err", err)
	}
	if w.Begun {
		// The status has been sent. Abort the connection, so that the client notices that the response is truncated.
		panic(http.ErrAbortHandler)
	}

	err = s.locateMissingContainer(err)
	detail := apierror.DetailOf(err)
	for _, host := range detail.Hosts {
		w.Header().Add(api.ElsewhereHeader, host)
	}
	if detail.Code != "" {
		w.Header().Set(api.CodeHeader, string(detail.Code))
	}
	writeError(w, status, s.explainError(r, err))
}

// locateMissingContainer adds to a "no such container" error the other hosts that have the container. Names resolve
// cluster-wide, but container commands work on one host.
func (s *server) locateMissingContainer(err error) error {
	ref := apierror.DetailOf(err).Missing
	if s.overview == nil || ref == "" {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), router.LocateTimeout)
	defer cancel()
	return router.WithOtherHosts(err, s.overview.Elsewhere(ctx, ref))
}

// explainError returns the text of err, followed by any advice from Config.Explain. If another host has relayed the
// request, the commands in the text name this host.
func (s *server) explainError(r *http.Request, err error) string {
	text := router.ErrorText(err)
	if s.explain != nil {
		if hint := s.explain(err); hint != "" {
			text += "; " + hint
		}
	}
	caller, _ := router.RemoteCaller(r)
	return advice.OnHost(caller.Target, text)
}

// recoverPanic logs a handler's panic and turns it into a 500.
func (s *server) recoverPanic(w *router.TrackingWriter, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	if err, ok := p.(error); ok && errors.Is(err, http.ErrAbortHandler) {
		panic(p) // net/http's own way to drop a connection
	}
	s.log.Error("request panicked", "method", r.Method, "path", input.Clip(r.URL.Path), "err", p, "stack", string(debug.Stack()))
	if w.Begun {
		panic(http.ErrAbortHandler)
	}
	writeError(w, http.StatusInternalServerError, "internal error; the daemon's log has the details")
}

// writeError answers with docker's {"message": …}. 304 carries no body.
func writeError(w http.ResponseWriter, status int, text string) {
	if status == http.StatusNotModified {
		w.WriteHeader(status)
		return
	}
	_ = router.WriteJSON(w, status, common.ErrorResponse{Message: text})
}
