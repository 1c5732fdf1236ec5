package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// This file decides which requests count as failures in a route's traffic.Window.

const (
	// minAbandonedWait is how long a client must have waited before its leaving says something about the application.
	minAbandonedWait = 500 * time.Millisecond
	// frontPageTimeout is when a request for the front page counts as unanswered, although its client still waits.
	frontPageTimeout = 10 * time.Second

	hangCheckTimeout  = 3 * time.Second
	hangCheckInterval = 10 * time.Second
)

// recordOutcome counts a request that was meant for an upstream, once its status is known.
func (x *exchange) recordOutcome(now time.Time) {
	if x.frontPageTimer != nil && !x.frontPageTimer.Stop() {
		return // the timer has counted the request
	}

	window := &x.route.counts.recent
	switch {
	case errors.Is(x.proxyErr, errNoUpstream):
		window.Add(now, traffic.ServerError, traffic.WholeSite)
	case x.status == statusClientGone:
		if now.Sub(x.start) >= minAbandonedWait && x.wasOwedAnswer() {
			window.Add(now, traffic.Unanswered, traffic.WholeSite)
		}
	case x.upstream == nil: // the proxy has redirected or rejected the request
	case isServerError(x.status):
		window.Add(now, traffic.ServerError, x.trafficURL())
	default:
		window.Add(now, traffic.Served, traffic.WholeSite)
	}
}

// isServerError leaves out the two statuses with which a sound server rejects a scanner's method or protocol.
func isServerError(status int) bool {
	return status >= 500 && status != http.StatusNotImplemented && status != http.StatusHTTPVersionNotSupported
}

// wasOwedAnswer tells an abandoned request that has failed from a long poll or an upload that its client has ended.
func (x *exchange) wasOwedAnswer() bool {
	if x.isFrontPage() {
		return true
	}
	return x.upstream != nil && !isGRPC(x.req) && x.upstream.hangs(x.req.Host)
}

// startFrontPageTimer notices a front page that hangs, however patient its visitors are.
func (x *exchange) startFrontPageTimer() {
	if x.frontPageTimer != nil || !x.isFrontPage() {
		return
	}
	window := &x.route.counts.recent
	x.frontPageTimer = time.AfterFunc(frontPageTimeout, func() { window.Add(time.Now(), traffic.Unanswered, traffic.WholeSite) })
}

// isFrontPage reports whether the request is a plain GET or HEAD of the route's own URL.
func (x *exchange) isFrontPage() bool {
	isRead := x.req.Method == http.MethodGet || x.req.Method == http.MethodHead
	return isRead && x.hasRoutePath() && x.req.URL.RawQuery == "" && x.req.Header.Get("Accept") != "text/event-stream"
}

func (x *exchange) hasRoutePath() bool {
	return strings.TrimSuffix(x.req.URL.Path, "/") == x.route.Path
}

// trafficURL identifies the requested page. The query counts only at the route's own path, where it often selects the page.
func (x *exchange) trafficURL() traffic.URL {
	switch {
	case x.isFrontPage():
		return traffic.WholeSite
	case x.hasRoutePath():
		return traffic.HashURL("?" + x.req.URL.RawQuery)
	}
	return traffic.HashURL(x.req.URL.Path)
}

// hangCheck caches whether an upstream answers at all.
type hangCheck struct {
	mu      sync.Mutex
	started time.Time
	hangs   bool
}

// hangs returns the result of the upstream's last hang check, and starts the next check if that is due. A server that holds a
// long poll still answers the proxy's own request, and a frozen server does not.
func (u *upstream) hangs(host string) bool {
	check := &u.hangCheck
	check.mu.Lock()
	defer check.mu.Unlock()

	if time.Since(check.started) >= hangCheckInterval {
		check.started = time.Now()
		go func() {
			hangs := u.timesOut(host)
			check.mu.Lock()
			defer check.mu.Unlock()
			check.hangs = hangs
		}()
	}
	return check.hangs
}

// timesOut sends the upstream a request, and reports whether nothing comes back within hangCheckTimeout.
func (u *upstream) timesOut(host string) bool {
	conn, err := u.dial(u.inTable, hangCheckTimeout)
	if err != nil {
		return errors.Is(err, context.DeadlineExceeded) || os.IsTimeout(err)
	}
	defer conn.Close()
	stop := context.AfterFunc(u.inTable, func() { conn.Close() }) // an open connection would delay the replica's stop
	defer stop()

	_ = conn.SetDeadline(time.Now().Add(hangCheckTimeout))
	fmt.Fprintf(conn, "HEAD / HTTP/1.1\r\nHost: %s\r\nUser-Agent: minictl-probe\r\nConnection: close\r\n\r\n", urlHost(normalizeHost(host)))
	_, err = conn.Read(make([]byte, 4<<10))
	return os.IsTimeout(err)
}
