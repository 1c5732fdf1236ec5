package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
)

var (
	errNoUpstream = errors.New("no replica is ready")
	// errNotSent marks a failure after which the replica certainly knows nothing of the request.
	errNotSent = errors.New("not sent")
	// errStaleConn marks the failure of a kept connection, which says nothing about the replica.
	errStaleConn = errors.New("the replica has closed a kept connection")
)

// RoundTrip tries the route's replicas until one answers. It alone decides whether a request is sent again.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	ctx, deadline := out.Context(), time.Now().Add(upstreamWaitTimeout)
	t, route := x.table, x.route

	var failed []*upstream
	var last error // of a replica that has got the request
	for sends := 0; ctx.Err() == nil && time.Now().Before(deadline); {
		if now := x.proxy.table.Load(); now != t {
			if t, route = now, now.routes[route.key]; route == nil {
				break
			}
		}

		r, others := route.selectUpstream(failed)
		if r == nil {
			if !t.Services[route.Service].UpstreamPending || !route.service.waitForUpstream(ctx, t, deadline, len(failed) > 0) {
				break
			}
			failed = nil
			continue
		}

		answer, err := x.tryUpstream(r, out, others)
		if err == nil || ctx.Err() != nil || x.body.readError() != nil {
			return answer, err
		}

		if errors.Is(err, errStaleConn) {
			r.closeIdle()
		} else {
			failed = append(failed, r)
			if r.markFailed() {
				x.proxy.upstreamLog.Printf("%s: replica %s of %s: %v", route.key, r.addr, route.service.name, err)
			}
		}
		if !errors.Is(err, errNotSent) {
			if sends, last = sends+1, err; sends == maxSends || !x.isRetryable() {
				return nil, err
			}
		}
		if !x.body.isReplayable() {
			return nil, err
		}
	}

	if last != nil {
		return nil, last
	}
	return nil, errNoUpstream
}

// isRetryable reports whether a replica may get the request twice. No header makes a POST so.
func (x *exchange) isRetryable() bool {
	method := x.req.Method
	return (method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions) && !x.body.isStreamed()
}

func (x *exchange) tryUpstream(r *upstream, shared *http.Request, others bool) (answer *http.Response, err error) {
	x.upstream = r
	r.pending.Add(1)
	defer r.pending.Add(-1)

	patience := lastDialTimeout
	if others {
		patience = dialTimeout
	}

	out := *shared
	out.Body = x.body.open()
	if isGRPC(x.req) {
		answer, err = x.sendGRPC(r, &out, patience)
	} else {
		answer, err = x.sendHTTP1(r, &out, patience)
	}
	if err != nil {
		return nil, err
	}

	r.markHealthy()
	if x.isStream = isGRPC(x.req) || isStreamResponse(answer); x.isStream {
		x.proxy.limiter.streams.Add(1)
	}
	return answer, nil
}

func isStreamResponse(answer *http.Response) bool {
	return answer.StatusCode == http.StatusSwitchingProtocols || strings.HasPrefix(answer.Header.Get("Content-Type"), "text/event-stream")
}

func markNotSent(err error) error { return fmt.Errorf("%w: %w", errNotSent, err) }

// selectUpstream returns the replica that owes the fewest answers, by turns among equals, and one that is avoided only for want of any other.
// It also reports whether there are others to try.
func (r *route) selectUpstream(failed []*upstream) (best *upstream, others bool) {
	var least int64
	turn := int(r.roundRobin.Add(1) % (1 << 30))
	for i := range r.upstreams {
		each := r.upstreams[(turn+i)%len(r.upstreams)]
		if slices.Contains(failed, each) {
			continue
		}

		others = best != nil
		cost := int64(each.pending.Load())
		if each.isUnhealthy() {
			cost += 1 << 32
		}
		if best == nil || cost < least {
			best, least = each, cost
		}
	}
	return best, others
}

// waitForUpstream reports whether it is worth looking for a replica again: when t is replaced, or soon if some have failed.
func (s *service) waitForUpstream(ctx context.Context, t *table, deadline time.Time, redial bool) bool {
	defer s.waiting.Add(-1)
	if s.waiting.Add(1) > maxQueuedRequests {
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
