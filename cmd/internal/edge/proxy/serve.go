package proxy

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// statusClientGone is nginx's status for a request that the client has abandoned. It is recorded, but never sent.
	statusClientGone = 499
	// methodBytes are the bytes that a request method may contain.
	methodBytes = letters + digits + "!#$%&'*+-.^_`|~"

	ambiguousPathText = "The path has dot segments or disguised separators."
)

var errNoCertificate = errors.New("the name has no certificate")

// serveHTTP is the handler of all requests but health checks. Each request gets an exchange, which holds its state.
func (p *Proxy) serveHTTP(w http.ResponseWriter, r *http.Request) {
	table := p.table.Load()
	conn := r.Context().Value(connKey{}).(*clientConn)
	x := &exchange{proxy: p, table: table, conn: conn, w: w, req: r, origin: conn.originOf(r, table), start: time.Now()}
	x.body.exchange = x
	conn.trusted.Store(x.origin.peerTrusted)

	p.limiter.beginRequest(conn)
	defer p.limiter.endRequest(conn)
	defer x.finish()
	x.serve()
}

// serve validates and routes the request, and then rejects, redirects or forwards it.
func (x *exchange) serve() {
	host := normalizeHost(x.req.Host)
	path := escapedPath(x.req.URL)
	if x.req.Method == http.MethodConnect {
		x.writeErrorPage(http.StatusMethodNotAllowed, "This is no forward proxy.")
		return
	}
	// net/http does not validate the method of an HTTP/2 request.
	if !strings.HasPrefix(path, "/") || !consistsOf(x.req.Method, methodBytes) {
		x.writeErrorPage(http.StatusBadRequest, "The request has no valid method and path.")
		return
	}

	if text := x.acmeResponse(host, path); text != "" {
		x.writeText(http.StatusOK, text)
		return
	}

	var err error
	routes := x.table.routesFor(host)
	x.route, x.upstreamPath, err = matchRoute(routes, path)
	if errors.Is(err, errAmbiguousPath) {
		x.writeErrorPage(http.StatusBadRequest, ambiguousPathText)
		return
	}
	if err != nil {
		x.writeErrorPage(http.StatusNotFound, "No route has this name and path.")
		return
	}

	needsHTTPS := !x.route.Plain && !x.origin.secure
	switch {
	case needsHTTPS && x.table.certificateFor(host) == nil:
		// A redirect to HTTPS would only end in a failed handshake.
		x.proxyErr = errNoCertificate
		x.writeErrorPage(http.StatusServiceUnavailable, host+" has no certificate yet.")
	case x.route.Redirect != "" && !x.route.IsRestricted():
		x.redirect(x.route.Redirect, path)
	case needsHTTPS: // before admit, which must not ask for a password in the clear
		x.redirect(host, path)
	case !x.admit(routes, path): // admit has responded
	case x.route.Redirect != "":
		x.redirect(x.route.Redirect, path)
	case x.route.hides(path):
		x.writeErrorPage(http.StatusNotFound, "This path is served only by a route with the option dotfiles.")
	case x.route.Maintenance:
		x.Header().Set("Retry-After", "60")
		x.writeOutagePage(http.StatusServiceUnavailable, "This site is down for maintenance. Try again later.")
	default:
		x.forward()
	}
}

// redirect sends the client to the same path and query on host.
func (x *exchange) redirect(host, path string) {
	useHTTPS := !x.route.Plain || x.origin.secure
	// If this proxy also serves the target, the target's route decides the scheme.
	if target, _, err := matchRoute(x.table.routesFor(host), path); err == nil {
		isBehindTLSProxy := x.origin.secure && x.req.TLS == nil
		useHTTPS = !target.Plain || isBehindTLSProxy
	}

	location := "http://"
	if useHTTPS {
		location = "https://"
	}
	location += urlHost(host) + path
	if query := x.req.URL.RawQuery; query != "" {
		location += "?" + escape(query, queryBytes)
	}
	x.Header().Set("Location", location)
	x.writeText(http.StatusPermanentRedirect, "")
}

// forward sends the request to an upstream, and copies the response to the client.
func (x *exchange) forward() {
	if err := x.body.bufferIfSmall(); err != nil {
		x.handleError(nil, nil, err)
		return
	}

	if x.route.Sticky {
		x.preferred = x.route.stickyUpstream(x.req)
	}
	reverse := httputil.ReverseProxy{
		Rewrite:        x.rewrite,
		ModifyResponse: x.modifyResponse,
		Transport:      x,
		ErrorHandler:   x.handleError,
		BufferPool:     copyBufferPool{},
		ErrorLog:       discardLog,
	}
	reverse.ServeHTTP(x, x.req)
}

// discardLog drops ReverseProxy's messages about interrupted bodies. Most of them only mean that a client has left.
var discardLog = log.New(io.Discard, "", 0)

// handleError is ReverseProxy's ErrorHandler. It responds to a request for which no upstream has delivered a response.
func (x *exchange) handleError(_ http.ResponseWriter, _ *http.Request, err error) {
	bodyErr := x.body.readError()
	switch {
	case x.status != 0:
	// A protocol upgrade has failed halfway, so it is too late for an error page.
	case errors.Is(bodyErr, os.ErrDeadlineExceeded):
		x.writeErrorPage(http.StatusRequestTimeout, "The request's body has stalled.")
	case x.req.Context().Err() != nil:
		x.recordStatus(statusClientGone)
		panic(http.ErrAbortHandler) // makes net/http abort the request without a response
	case bodyErr != nil:
		x.writeErrorPage(http.StatusBadRequest, "The request's body is broken.")
	case errors.Is(err, errNoUpstream):
		x.proxyErr = err
		x.Header().Set("Retry-After", "5")
		x.writeOutagePage(http.StatusServiceUnavailable, "No replica is ready to answer. Try again in a moment.")
	default:
		x.proxyErr = err
		x.writeOutagePage(http.StatusBadGateway, "The replica has not answered.")
	}
}

// writeOutagePage responds with the route's own error page, or else with text.
func (x *exchange) writeOutagePage(status int, text string) {
	if page := x.table.errorPages[x.route.ErrorPage]; page != nil {
		x.writeResponse(status, page.contentType, page.body)
		return
	}
	x.writeErrorPage(status, text)
}

func (x *exchange) writeErrorPage(status int, text string) {
	x.writeText(status, strconv.Itoa(status)+" "+http.StatusText(status)+"\n\n"+text+"\n")
}

func (x *exchange) writeText(status int, text string) {
	x.writeResponse(status, "text/plain; charset=utf-8", []byte(text))
}

// writeResponse sends one of the proxy's own responses.
func (x *exchange) writeResponse(status int, contentType string, body []byte) {
	h := x.Header()
	if x.route != nil {
		x.setRouteHeaders(h)
	}
	if status >= http.StatusBadRequest || x.isRestricted {
		h.Set("Cache-Control", "no-store")
	}
	h.Set("Content-Type", contentType)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	x.WriteHeader(status)
	_, _ = x.Write(body)
}

// copyBufferPool is the httputil.BufferPool for copying response bodies.
type copyBufferPool struct{}

type buffer [32 << 10]byte

var bufferPool = sync.Pool{New: func() any { return new(buffer) }}

func (copyBufferPool) Get() []byte  { return bufferPool.Get().(*buffer)[:] }
func (copyBufferPool) Put(b []byte) { bufferPool.Put((*buffer)(b)) }
