package proxy

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"syscall"
)

// These errors mark what is known about a failed attempt to send a request.
var (
	// errNotSent means that the upstream has certainly not received the request.
	errNotSent = errors.New("not sent")
	// errStaleConn means that the upstream has probably closed a reused connection for being idle, which says nothing about its health.
	errStaleConn = errors.New("the replica has closed a kept connection")
)

func markNotSent(err error) error { return fmt.Errorf("%w: %w", errNotSent, err) }

// isUnreachable reports whether an attempt has failed because the upstream's port is closed or its host is gone.
func isUnreachable(err error) bool {
	return errors.Is(err, errNotSent) || errors.Is(err, errNoAck) ||
		errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTUNREACH)
}

// isRetryable reports whether it is safe for upstreams to receive the request twice. No header, not even
// Idempotency-Key, makes a POST retryable.
func (x *exchange) isRetryable() bool {
	switch x.req.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return !x.body.isStreamed()
	}
	return false
}

// mayHaveCrashed reports whether the request itself may be the reason why u has failed with err.
func (x *exchange) mayHaveCrashed(u *upstream, err error) bool {
	// The kernel resets a connection that is closed with unread data. If there is no body, that data was the request's header.
	wasUnread := errors.Is(err, syscall.ECONNRESET) && x.req.ContentLength == 0
	wasStoppedOnPurpose := u.isRemoved() && !u.hang.silent.Load()
	return !isUnreachable(err) && !wasUnread && !wasStoppedOnPurpose
}

// repeatCautiously sends a request once more that may have crashed the upstream of its last attempt. r is the route as it was before
// that attempt, and so lacks any replacement. The last sound replica is spared.
func (x *exchange) repeatCautiously(r *route, out *http.Request, err error) (*http.Response, error) {
	first := x.upstream
	if errors.Is(err, errStaleConn) {
		// If the replica has crashed after all, it refuses the new connection.
		resp, err := x.tryUpstream(first, out, true)
		if !errors.Is(err, errNotSent) {
			return resp, err
		}
	}

	excluded := slices.DeleteFunc(slices.Clone(r.upstreams), func(u *upstream) bool { return u != first && u.isSound() })
	for out.Context().Err() == nil {
		u, hasFallback := r.selectUpstream(preference{}, excluded)
		if !hasFallback {
			break
		}
		resp, err := x.tryUpstream(u, out, true)
		if !errors.Is(err, errNotSent) {
			return resp, err
		}
		excluded = append(excluded, u)
	}
	return nil, err
}
