package proxy

import (
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
)

// statusClientGone is nginx's status for a request that its client has given up.
const statusClientGone = 499

func (p *Proxy) serveHTTP(w http.ResponseWriter, r *http.Request) {
	t, c := p.table.Load(), r.Context().Value(connKey{}).(*clientConn)
	x := &exchange{proxy: p, table: t, conn: c, w: w, req: r, origin: t.originOf(r, c.peer), start: time.Now()}
	x.body.exchange = x
	c.trusted.Store(x.origin.peerTrusted)

	p.limiter.beginRequest(c)
	defer p.limiter.endRequest(c)
	defer x.finish()
	x.serve()
}

func (x *exchange) serve() {
	name, path := normalizeHost(x.req.Host), escapedPath(x.req.URL)
	switch {
	case x.req.Method == http.MethodConnect:
		x.writeErrorPage(http.StatusMethodNotAllowed, "This is no forward proxy.")
		return
	case !strings.HasPrefix(path, "/") || !consistsOf(x.req.Method, letters+digits+"!#$%&'*+-.^_`|~"): // HTTP/2 lets any method pass
		x.writeErrorPage(http.StatusBadRequest, "The request has no valid method and path.")
		return
	}

	if answer := x.table.acmeResponse(name, path); answer != "" {
		x.writeText(http.StatusOK, answer)
		return
	}

	var err error
	x.route, x.upstreamPath, err = matchRoute(x.table.routesFor(name), path)
	switch {
	case errors.Is(err, errAmbiguousPath):
		x.writeErrorPage(http.StatusBadRequest, "The path has dot segments or disguised separators.")
	case err != nil:
		x.writeErrorPage(http.StatusNotFound, "No route has this name and path.")
	case !x.route.Plain && !x.origin.secure && x.table.certificateFor(name) == nil:
		x.proxyErr = errNoCertificate
		x.writeErrorPage(http.StatusServiceUnavailable, name+" has no certificate yet.")
	case x.route.Redirect != "":
		x.redirect(x.route.Redirect, path)
	case !x.route.Plain && !x.origin.secure:
		x.redirect(name, path)
	default:
		x.forward()
	}
}

var errNoCertificate = errors.New("the name has no certificate")

// redirect sends the client to a name, in the scheme of that name's route if there is one.
func (x *exchange) redirect(name, path string) {
	secure := !x.route.Plain || x.origin.secure
	if to, _, err := matchRoute(x.table.routesFor(name), path); err == nil {
		secure = !to.Plain || x.origin.secure && x.req.TLS == nil
	}

	location := "http://"
	if secure {
		location = "https://"
	}
	location += urlHost(name) + path
	if query := x.req.URL.RawQuery; query != "" {
		location += "?" + escape(query, queryBytes)
	}
	x.Header().Set("Location", location)
	x.writeText(http.StatusPermanentRedirect, "")
}

func (x *exchange) forward() {
	if err := x.body.bufferIfSmall(); err != nil {
		x.handleError(nil, nil, err)
		return
	}

	reverse := httputil.ReverseProxy{Rewrite: x.rewrite, Transport: x, ErrorHandler: x.handleError, BufferPool: copyBufferPool{}, ErrorLog: discardLog}
	reverse.ServeHTTP(x, x.req)
}

// discardLog takes ReverseProxy's complaints about broken bodies, most of which a client has given up.
var discardLog = log.New(io.Discard, "", 0)

func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	out := r.Out
	// The query is the application's business: ReverseProxy has dropped what net/url does not parse.
	*out.URL = url.URL{
		Scheme: "http", Host: x.req.Host, Path: unescape(x.upstreamPath), RawPath: x.upstreamPath,
		RawQuery: escape(x.req.URL.RawQuery, queryBytes), ForceQuery: x.req.URL.ForceQuery,
	}

	x.origin.setForwardedHeaders(out.Header, x.req)
	if x.route.Strip && x.route.Path != "" {
		out.Header.Set("X-Forwarded-Prefix", x.route.Path)
	}

	delete(out.Header, "Expect") // net/http answers it when the body is read
	// After that upgrade the client could send the replica any path and any header.
	if upgrade := out.Header["Upgrade"]; upgrade != nil && strings.Contains(strings.ToLower(upgrade[0]), "h2") {
		delete(out.Header, "Upgrade")
		delete(out.Header, "Connection")
	}

	if out.Header["Upgrade"] != nil {
		restoreWebSocketHeaderCase(out.Header)
	}

	for key := range out.Trailer {
		if isForwardedHeader(key) {
			delete(out.Trailer, key)
		}
	}
	x.body.trailer = out.Trailer
}

// restoreWebSocketHeaderCase undoes net/http's Sec-Websocket-Key and the like, which some servers do not recognize.
func restoreWebSocketHeaderCase(h http.Header) {
	for key, values := range h {
		if rest, ok := strings.CutPrefix(key, "Sec-Websocket-"); ok {
			delete(h, key)
			h["Sec-WebSocket-"+rest] = values
		}
	}
}

// handleError answers a request that has no answer of a replica.
func (x *exchange) handleError(_ http.ResponseWriter, _ *http.Request, err error) {
	switch broken := x.body.readError(); {
	case x.status != 0: // an upgrade has failed halfway
	case errors.Is(broken, os.ErrDeadlineExceeded):
		x.writeErrorPage(http.StatusRequestTimeout, "The request's body has stalled.")
	case x.req.Context().Err() != nil:
		x.recordStatus(statusClientGone)
		panic(http.ErrAbortHandler)
	case broken != nil:
		x.writeErrorPage(http.StatusBadRequest, "The request's body is broken.")
	case errors.Is(err, errNoUpstream):
		x.proxyErr = err
		x.Header().Set("Retry-After", "5")
		x.writeErrorPage(http.StatusServiceUnavailable, "No replica is ready to answer. Try again in a moment.")
	default:
		x.proxyErr = err
		x.writeErrorPage(http.StatusBadGateway, "The replica has not answered.")
	}
}

func (x *exchange) writeErrorPage(status int, text string) {
	x.Header().Set("Cache-Control", "no-store")
	x.writeText(status, strconv.Itoa(status)+" "+http.StatusText(status)+"\n\n"+text+"\n")
}

func (x *exchange) writeText(status int, text string) {
	h := x.Header()
	h.Set("Content-Type", "text/plain; charset=utf-8")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Content-Length", strconv.Itoa(len(text)))
	x.WriteHeader(status)
	_, _ = io.WriteString(x, text)
}

// copyBufferPool are those that answers are copied through.
type copyBufferPool struct{}

type buffer [32 << 10]byte

var bufferPool = sync.Pool{New: func() any { return new(buffer) }}

func (copyBufferPool) Get() []byte  { return bufferPool.Get().(*buffer)[:] }
func (copyBufferPool) Put(b []byte) { bufferPool.Put((*buffer)(b)) }
