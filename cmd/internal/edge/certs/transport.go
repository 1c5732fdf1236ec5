package certs

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"
)

const (
	// maxResponseBytes limits the body of a response from the ACME server.
	maxResponseBytes = 1 << 20
	// maxRetryAfter caps a Retry-After header. None of Let's Encrypt's rate limits lasts longer.
	maxRetryAfter = week
)

// acmeTransport is the HTTP transport to the ACME server. It reads two response headers that the acmez library does
// not pass on: Date and Retry-After.
type acmeTransport struct {
	*http.Transport
	clock *clock // is set to the server's time
}

type retryAfterKey struct{}

// captureRetryAfter returns a context for requests to the ACME server, and a variable that each response to such a
// request overwrites: with the delay that the server asks for if it is busy or rate limits the client, otherwise with 0.
func captureRetryAfter(ctx context.Context) (context.Context, *time.Duration) {
	retryAfter := new(time.Duration)
	return context.WithValue(ctx, retryAfterKey{}, retryAfter), retryAfter
}

// RoundTrip implements http.RoundTripper.
func (t *acmeTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := t.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)

	// The date of a cached response is not the current time.
	isCached := resp.Header.Get("Age") != ""
	if date, err := http.ParseTime(resp.Header.Get("Date")); err == nil && !isCached {
		t.clock.set(date)
	}

	if retryAfter, ok := req.Context().Value(retryAfterKey{}).(*time.Duration); ok {
		requested := parseRetryAfter(resp.Header.Get("Retry-After"), t.clock.now())
		switch resp.StatusCode {
		case http.StatusTooManyRequests:
			*retryAfter = cmp.Or(requested, time.Hour)
		case http.StatusServiceUnavailable:
			*retryAfter = requested
		default:
			*retryAfter = 0
		}
	}
	return resp, nil
}

// parseRetryAfter parses a Retry-After header, which holds seconds or a date. It returns 0 if the header is invalid.
func parseRetryAfter(header string, now time.Time) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return min(time.Duration(seconds)*time.Second, maxRetryAfter)
	}
	if date, err := http.ParseTime(header); err == nil {
		return min(max(date.Sub(now), 0), maxRetryAfter)
	}
	return 0
}
