package proxy

import (
	"errors"
	"net/http"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// This file decides which requests count as failures in a route's traffic.Window.

// minAbandonedWait is how long a client must have waited before its leaving says something about the application.
const minAbandonedWait = 500 * time.Millisecond

// recordOutcome counts a request that was meant for an upstream, once its status is known.
func (x *exchange) recordOutcome(now time.Time) {
	counts := x.route.counts
	switch {
	case errors.Is(x.proxyErr, errNoUpstream), errors.Is(x.proxyErr, errNoPasswords):
		counts.recent.Add(now, traffic.ServerError)
	case x.upstream == nil: // the proxy has redirected or rejected the request
	case x.status == statusClientGone:
		// Unless the replica answers nothing at all, this was a long poll or an upload that its client has ended.
		if now.Sub(x.start) >= minAbandonedWait && !isGRPC(x.req) && x.upstream.hang.silent.Load() {
			counts.recent.Add(now, traffic.Unanswered)
		}
	case isServerError(x.status), x.isNewlyRejected():
		if counts.paths.Failed(x.req.Method, x.req.URL.Path) {
			counts.recent.Add(now, traffic.ServerError)
			x.proxy.startCheck(x.route)
		}
	default:
		counts.recent.Add(now, traffic.Served)
		if x.status < http.StatusBadRequest {
			counts.paths.Worked(x.req.Method, x.req.URL.Path)
		}
	}
}

// isNewlyRejected reports whether a page that used to work gives 400, although the request has no input that could be wrong.
func (x *exchange) isNewlyRejected() bool {
	hasNoInput := x.req.Method == http.MethodGet && x.req.URL.RawQuery == ""
	return x.status == http.StatusBadRequest && hasNoInput && x.route.counts.paths.HasWorked(x.req.Method, x.req.URL.Path)
}

// isServerError leaves out the two statuses with which a sound server rejects a scanner's method or protocol.
func isServerError(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}
