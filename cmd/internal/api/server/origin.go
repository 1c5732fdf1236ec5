package server

import (
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/minictl/minictl/cmd/internal/api/input"
)

// refuseSites blocks requests from web pages. A browser on this host can reach loopback ports, and API access is root
// access.
//
// Cross-site requests are recognized by their Origin, and DNS rebinding by the Host header. Host is checked only on
// loopback without TLS: on a network address clients may use any name, and TLS verifies the name.
func refuseSites(h http.Handler) http.Handler {
	var origins http.CrossOriginProtection
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := origins.Check(r); err != nil {
			writeError(w, http.StatusForbidden,
				"a web site may not use this API: it asked for it from "+input.Quote(r.Header.Get("Origin")))
			return
		}
		if r.TLS == nil && mayBeDNSRebinding(r) {
			writeError(w, http.StatusForbidden, "this is not "+input.Quote(r.Host)+": reach this API as 127.0.0.1 or localhost")
			return
		}
		h.ServeHTTP(w, r)
	})
}

// mayBeDNSRebinding reports whether a request has arrived on a loopback address under a name that need not mean this
// machine. That happens if a web site points its own name at 127.0.0.1.
func mayBeDNSRebinding(r *http.Request) bool { return isOnLoopback(r) && !isLocalName(r.Host) }

// isOnLoopback reports whether r arrived on a loopback address.
func isOnLoopback(r *http.Request) bool {
	a, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && a.IP.IsLoopback()
}

// isLocalName reports whether a Host header holds an address or a name that always means this machine.
func isLocalName(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	if _, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return true
	}
	return host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost")
}
