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
	errNoReplica = errors.New("no replica is ready")
	// errUnsent marks a failure after which the replica certainly knows nothing of the request.
	errUnsent = errors.New("not sent")
	// errStale marks the failure of a kept connection, which says nothing about the replica.
	errStale = errors.New("the replica has closed a kept connection")
)

// RoundTrip tries the route's replicas until one answers. It alone decides whether a request is sent again.
func (x *exchange) RoundTrip(out *http.Request) (*http.Response, error) {
	ctx, deadline := out.Context(), time.Now().Add(comingTimeout)
	t, route := x.table, x.route

	var failed []*replica
	var last error // of a replica that has got the request
	for sends := 0; ctx.Err() == nil && time.Now().Before(deadline); {
		if now := x.proxy.table.Load(); now != t {
			if t, route = now, now.routes[route.key]; route == nil {
				break
			}
		}

		r, others := route.choose(failed)
		if r == nil {
			if !t.Services[route.Service].UpstreamPending || !route.service.await(ctx, t, deadline, len(failed) > 0) {
				break
			}
			failed = nil
			continue
		}

		answer, err := x.try(r, out, others)
		if err == nil || ctx.Err() != nil || x.body.broken() != nil {
			return answer, err
		}

		if errors.Is(err, errStale) {
			r.forget()
		} else {
			failed = append(failed, r)
			if r.avoid() {
				x.proxy.replicaLog.Printf("%s: replica %s of %s: %v", route.key, r.addr, route.service.name, err)
			}
		}
		if !errors.Is(err, errUnsent) {
			if sends, last = sends+1, err; sends == maxSends || !x.repeatable() {
				return nil, err
			}
		}
		if !x.body.whole() {
			return nil, err
		}
	}

	if last != nil {
		return nil, last
	}
	return nil, errNoReplica
}

// repeatable reports whether a replica may get the request twice. No header makes a POST so.
func (x *exchange) repeatable() bool {
	method := x.in.Method
	return (method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions) && !x.body.streamed()
}

func (x *exchange) try(r *replica, shared *http.Request, others bool) (answer *http.Response, err error) {
	x.replica = r
	r.load.Add(1)
	defer r.load.Add(-1)

	patience := lastDialTimeout
	if others {
		patience = dialTimeout
	}

	out := *shared
	out.Body = x.body.open()
	if isGRPC(x.in) {
		answer, err = x.sendGRPC(r, &out, patience)
	} else {
		answer, err = x.sendHTTP1(r, &out, patience)
	}
	if err != nil {
		return nil, err
	}

	r.answered()
	if x.stream = isGRPC(x.in) || isStream(answer); x.stream {
		x.proxy.gate.streams.Add(1)
	}
	return answer, nil
}

func isStream(answer *http.Response) bool {
	return answer.StatusCode == http.StatusSwitchingProtocols || strings.HasPrefix(answer.Header.Get("Content-Type"), "text/event-stream")
}

func unsent(err error) error { return fmt.Errorf("%w: %w", errUnsent, err) }

// choose returns the replica that owes the fewest answers, by turns among equals, and one that is avoided only for want of any other.
// It also reports whether there are others to try.
func (r *route) choose(failed []*replica) (best *replica, others bool) {
	var least int64
	turn := int(r.turn.Add(1) % (1 << 30))
	for i := range r.replicas {
		each := r.replicas[(turn+i)%len(r.replicas)]
		if slices.Contains(failed, each) {
			continue
		}

		others = best != nil
		cost := int64(each.load.Load())
		if each.avoided() {
			cost += 1 << 32
		}
		if best == nil || cost < least {
			best, least = each, cost
		}
	}
	return best, others
}

// await reports whether it is worth looking for a replica again: when t is replaced, or soon if some have failed.
func (s *service) await(ctx context.Context, t *table, deadline time.Time, redial bool) bool {
	defer s.waiting.Add(-1)
	if s.waiting.Add(1) > maxWaiting {
		return false
	}

	pause := time.Until(deadline)
	if redial {
		pause = min(pause, redialAfter)
	}
	select {
	case <-t.replaced:
	case <-time.After(pause):
	case <-ctx.Done():
	}
	return true
}
