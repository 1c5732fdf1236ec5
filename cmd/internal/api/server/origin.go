package server

import (
	"net/http"
	"net/url"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/rebinding"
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
			writeError(w, http.StatusForbidden, "a web site may not use this API: it asked for it from "+input.Quote(r.Header.Get("Origin")))
			return
		}
		if r.TLS == nil && rebinding.Suspected(r) {
			writeError(w, http.StatusForbidden, "this is not "+input.Quote(r.Host)+": reach this API as 127.0.0.1 or localhost")
			return
		}
		h.ServeHTTP(w, r)
	})
}

// checkOrigin rejects cross-origin requests. Browsers do not apply the same-origin policy to websockets.
func checkOrigin(r *http.Request) error {
	origin := r.Header.Get("Origin")
	if origin == "" {
		return nil
	}
	if u, err := url.Parse(origin); err != nil || u.Host != r.Host {
		return errdefs.ErrPermissionDenied.WithMessage("a page of " + input.Quote(origin) + " may not attach to containers")
	}
	return nil
}
