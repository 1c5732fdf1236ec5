package proxy

import (
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
)

// rewrite is the Rewrite hook of httputil.ReverseProxy. It sets the URL, header and trailer of the upstream request.
func (x *exchange) rewrite(r *httputil.ProxyRequest) {
	out := r.Out
	*out.URL = url.URL{
		Scheme:  "http",
		Host:    x.req.Host,
		Path:    unescape(x.upstreamPath),
		RawPath: x.upstreamPath,
		// ReverseProxy has dropped the parameters that net/url cannot parse. Restore the client's query, which only the
		// application interprets.
		RawQuery:   escape(x.req.URL.RawQuery, queryBytes),
		ForceQuery: x.req.URL.ForceQuery,
	}

	x.origin.setForwardedHeaders(out.Header, x.req)
	if x.origin.peerTrusted && !x.route.Forwarded {
		// CDNs pass these headers on from any visitor, and applications build the links in their mails from them.
		out.Header.Set("X-Forwarded-Host", x.req.Host)
		delete(out.Header, "X-Forwarded-Prefix")
		delete(out.Header, "Forwarded")
	}
	if x.route.Strip && x.route.Path != "" {
		out.Header.Set("X-Forwarded-Prefix", x.route.Path)
	}

	if x.user != "" {
		// The password is the proxy's. An application with logins of its own would reject it.
		delete(out.Header, "Authorization")
		out.Header.Set("X-Forwarded-User", x.user)
	}

	// net/http sends 100 Continue itself when the proxy reads the body.
	delete(out.Header, "Expect")

	// After an upgrade to HTTP/2 (h2c), the client could send the upstream any path and header, unseen by the proxy.
	if upgrade := out.Header["Upgrade"]; upgrade != nil && strings.Contains(strings.ToLower(upgrade[0]), "h2") {
		delete(out.Header, "Upgrade")
		delete(out.Header, "Connection")
	}
	if out.Header["Upgrade"] != nil {
		restoreWebSocketHeaderCase(out.Header)
	}

	// A client must not forge X-Forwarded-For and the like in the trailer either.
	for key := range out.Trailer {
		if isForwardedHeader(key) {
			delete(out.Trailer, key)
		}
	}
	x.body.trailer = out.Trailer
}

// restoreWebSocketHeaderCase changes net/http's canonical "Sec-Websocket-" back to "Sec-WebSocket-", the only spelling
// that some servers recognize.
func restoreWebSocketHeaderCase(h http.Header) {
	for key, values := range h {
		if rest, ok := strings.CutPrefix(key, "Sec-Websocket-"); ok {
			delete(h, key)
			h["Sec-WebSocket-"+rest] = values
		}
	}
}
