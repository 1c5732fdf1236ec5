package proxy

import (
	"context"
	"errors"
	"net/http"
	"time"
)

var errNoUpstream = errors.New("no replica is ready")

// RoundTrip implements http.RoundTripper.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	if x.shouldSpoolUpload() {
		if err := x.spoolUpload(out); err != nil {
			return nil, err
		}
		defer x.body.upload.releaseSlot()
	}
	return x.balance(out)
}

// balance tries the route's upstreams until one responds. At most two attempts reach an upstream.
func (x *exchange) balance(out *http.Request) (*http.Response, error) {
	ctx := out.Context()
	deadline := time.Now().Add(upstreamWaitTimeout)
	table := x.table
	route := x.route

	var (
		failed      []*upstream // the upstreams that have failed this request
		lastSendErr error       // the error of an attempt that may have reached an upstream
	)
	for ctx.Err() == nil && time.Now().Before(deadline) {
		// The daemon may have replaced the routing table since the last attempt.
		if current := x.proxy.table.Load(); current != table {
			table = current
			route = current.routes[route.key]
			if route == nil {
				break
			}
		}

		u, hasFallback := route.selectUpstream(x.preference(), failed)
		if u == nil {
			// Waiting is worthwhile only if the daemon expects a replica to become ready.
			if !table.Services[route.Service].UpstreamPending {
				break
			}
			waited := route.service.waitForUpstream(ctx, table, deadline, len(failed) > 0)
			if !waited {
				break
			}
			failed = nil
			continue
		}

		resp, err := x.tryUpstream(u, out, hasFallback)
		if err == nil {
			return resp, nil
		}
		if x.hasClientFailed() {
			return nil, err
		}
		if !errors.Is(err, errStaleConn) { // otherwise the same upstream may be tried again, on a new connection
			failed = append(failed, u)
		}

		if !errors.Is(err, errNotSent) {
			// The upstream may have acted on the request, so only a request without side effects can be sent again.
			if lastSendErr != nil || !x.isRetryable() {
				return nil, err
			}
			if x.mayHaveCrashed(u, err) {
				return x.repeatCautiously(route, out, err)
			}
			lastSendErr = err
		}
		if !x.body.isReplayable() {
			return nil, err
		}
	}

	if lastSendErr != nil {
		return nil, lastSendErr
	}
	return nil, errNoUpstream
}

// hasClientFailed reports whether the client has left, or has failed to deliver its body.
func (x *exchange) hasClientFailed() bool {
	return x.req.Context().Err() != nil || x.body.readError() != nil
}

// tryUpstream sends a copy of req to u, once. With hasFallback it gives up sooner on a dial, since another upstream is left.
func (x *exchange) tryUpstream(u *upstream, req *http.Request, hasFallback bool) (resp *http.Response, err error) {
	x.upstream = u
	x.responsesBefore = u.responses.Load()
	began := u.pending.begin()
	defer u.pending.end(began)

	timeout := lastDialTimeout
	if hasFallback {
		timeout = dialTimeout
	}

	out := *req
	out.Body = x.body.open()
	if isGRPC(x.req) {
		resp, err = x.sendGRPC(u, &out, timeout)
	} else {
		resp, err = x.sendHTTP1(u, &out, timeout)
	}
	if err != nil {
		x.recordAttemptError(u, err)
		return nil, err
	}

	u.markHealthy()
	u.gives5xx.Store(resp.StatusCode >= http.StatusInternalServerError)
	return resp, nil
}

// recordAttemptError updates the upstream's health after a failed attempt.
func (x *exchange) recordAttemptError(u *upstream, err error) {
	switch {
	case x.hasClientFailed():
		if time.Since(x.start) >= minAbandonedWait {
			x.suspectHang()
		}
	case errors.Is(err, errStaleConn):
		u.closeIdle()
	default:
		if isNewFailure := u.markFailed(err); isNewFailure {
			x.proxy.upstreamLog.Printf("%s: replica %s of %s: %v", x.route.key, u.addr, x.route.service.name, err)
		}
	}
}

// waitForUpstream blocks until the table t is replaced, the deadline passes or ctx ends. With redial it waits at most
// redialInterval, so that the caller can try failed upstreams again. It returns false at once if too many requests are
// already waiting for the service.
func (s *service) waitForUpstream(ctx context.Context, t *table, deadline time.Time, redial bool) bool {
	waiting := s.waiting.Add(1)
	defer s.waiting.Add(-1)
	if waiting > maxQueuedRequests {
		return false
	}

	pause := time.Until(deadline)
	if redial {
		pause = min(pause, redialInterval)
	}
	select {
	case <-t.replaced:
	case <-time.After(pause):
	case <-ctx.Done():
	}
	return true
}
