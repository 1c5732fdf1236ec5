// Package httpprobe requests a route's URL to find out what its visitors get.
package httpprobe

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	// UserAgent identifies probes in an application's log.
	UserAgent = "minictl-probe"

	maxRedirects   = 10
	maxHeaderBytes = 1 << 20
	// A probe reads the body within these limits, because servers log an error if a client leaves early.
	maxBodyBytes = 1 << 20
	bodyTimeout  = 200 * time.Millisecond
	// protocolTimeout limits each attempt to find out whether a port speaks gRPC or TLS.
	protocolTimeout = 2 * time.Second
)

// DialFunc opens the connection for a request. address is the host and port of the request's URL.
type DialFunc func(ctx context.Context, address string) (net.Conn, error)

// URL returns the URL that stands for a route. For a wildcard, it makes up a name.
func URL(route api.Route) string {
	return strings.Replace(route.CheckURL(), "://*", "://"+UserAgent, 1)
}

// Within reports whether a URL has a route's name, and is at or below its path.
func Within(route api.Route, u *url.URL) bool {
	sameHost := u.Port() == "" && strings.EqualFold(u.Hostname(), strings.Replace(route.Host, "*", UserAgent, 1))
	return sameHost && strings.HasPrefix(u.Path+"/", route.Path+"/")
}

// Visit requests a URL as a browser would, but accepts any certificate. It follows the redirects that mayFollow allows.
func Visit(ctx context.Context, dial DialFunc, target string, mayFollow func(*url.URL) bool) api.ProbeResult {
	result := get(ctx, NewTransport(dial), target, mayFollow)
	if result.Status == http.StatusBadGateway && speaksGRPC(ctx, newHTTP2Transport(dial), target) {
		return api.ProbeResult{Status: http.StatusOK}
	}
	return result
}

// Replica requests a route's URL from a replica as a proxy would. It follows redirects within the route.
func Replica(ctx context.Context, dial DialFunc, route api.Route) api.ProbeResult {
	mayFollow := func(u *url.URL) bool { return Within(route, u) && (u.Scheme == "http") == route.Plain }
	result := get(ctx, proxyTransport{route, NewTransport(dial)}, URL(route), mayFollow)

	// A server that expects another protocol closes the connection, or rejects the request.
	closed := result.Failure == api.ProbeClosed
	mayBeGRPC := closed || result.Status == http.StatusHTTPVersionNotSupported
	mayBeTLS := closed || result.Status == http.StatusBadRequest
	switch {
	case mayBeGRPC && speaksGRPC(ctx, proxyTransport{route, newHTTP2Transport(dial)}, URL(route)):
		return api.ProbeResult{Status: http.StatusOK}
	case mayBeTLS && speaksTLS(ctx, dial, route.Host):
		return api.ProbeResult{Failure: api.ProbeTLS}
	}
	return result
}

func get(ctx context.Context, transport http.RoundTripper, target string, mayFollow func(*url.URL) bool) (result api.ProbeResult) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return api.ProbeResult{Failure: api.ProbeRefused}
	}
	request.Header.Set("User-Agent", UserAgent)
	request.Header.Set("Accept", "*/*")

	jar, _ := cookiejar.New(nil) // some sites redirect until the client returns a cookie
	client := http.Client{Transport: transport, Jar: jar}
	client.CheckRedirect = func(next *http.Request, earlier []*http.Request) error {
		result.Loop = len(earlier) > maxRedirects
		if result.Loop || !mayFollow(next.URL) {
			return http.ErrUseLastResponse
		}
		return nil
	}

	response, err := client.Do(request)
	if err != nil {
		return api.ProbeResult{Failure: FailureOf(err)}
	}
	defer response.Body.Close()

	timer := time.AfterFunc(bodyTimeout, cancel)
	defer timer.Stop()
	_, _ = io.CopyN(io.Discard, response.Body, maxBodyBytes)

	result.Status = response.StatusCode
	return result
}

// FailureOf classifies the error of a request or of a dial.
func FailureOf(err error) api.ProbeFailure {
	if netErr, ok := errors.AsType[net.Error](err); ok && netErr.Timeout() {
		return api.ProbeTimeout
	}
	if opErr, ok := errors.AsType[*net.OpError](err); ok && opErr.Op == "dial" {
		return api.ProbeRefused
	}
	return api.ProbeClosed
}

// speaksGRPC calls gRPC's standard health check. Any gRPC response counts, even "unimplemented".
func speaksGRPC(ctx context.Context, transport http.RoundTripper, target string) bool {
	ctx, cancel := context.WithTimeout(ctx, protocolTimeout)
	defer cancel()

	const emptyMessage = "\x00\x00\x00\x00\x00"
	method := strings.TrimSuffix(target, "/") + "/grpc.health.v1.Health/Check"
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, method, strings.NewReader(emptyMessage))
	if err != nil {
		return false
	}
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}, "User-Agent": {UserAgent}}

	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return strings.HasPrefix(response.Header.Get("Content-Type"), "application/grpc")
}

func speaksTLS(ctx context.Context, dial DialFunc, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, protocolTimeout)
	defer cancel()

	conn, err := dial(ctx, net.JoinHostPort(name, "443"))
	if err != nil {
		return false
	}
	defer conn.Close()
	return tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true}).HandshakeContext(ctx) == nil
}

// NewTransport returns a transport for probes. It accepts any certificate, and keeps no connection.
func NewTransport(dial DialFunc) *http.Transport {
	return &http.Transport{
		DialContext:            func(ctx context.Context, _, address string) (net.Conn, error) { return dial(ctx, address) },
		TLSClientConfig:        &tls.Config{InsecureSkipVerify: true}, // a probe sends no secret, and certificates have their own checks
		TLSHandshakeTimeout:    10 * time.Second,                      // a handshake outlives its request's context
		DisableKeepAlives:      true,
		DisableCompression:     true,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
}

func newHTTP2Transport(dial DialFunc) *http.Transport {
	transport := NewTransport(dial)
	transport.Protocols = &http.Protocols{}
	transport.Protocols.SetHTTP2(true)
	transport.Protocols.SetUnencryptedHTTP2(true)
	return transport
}

// proxyTransport rewrites a visitor's request in the way of the cluster's proxies.
type proxyTransport struct {
	route api.Route
	next  http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t proxyTransport) RoundTrip(in *http.Request) (*http.Response, error) {
	out := in.Clone(in.Context())
	out.URL.Scheme = "http"
	out.Header.Set("X-Forwarded-Proto", in.URL.Scheme)
	out.Header.Set("X-Forwarded-Host", in.URL.Host)
	out.Header.Set("X-Forwarded-For", "127.0.0.1")
	out.Header.Set("X-Real-Ip", "127.0.0.1")
	if t.route.Strip {
		out.URL.Path = strings.TrimPrefix(in.URL.Path, t.route.Path)
		out.Header.Set("X-Forwarded-Prefix", t.route.Path)
	}
	return t.next.RoundTrip(out)
}
