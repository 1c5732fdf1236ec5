package dashboard

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/minictl/minictl/cmd/internal/api"
)

// daemon is the part of a daemon's API that the browser can reach.
type daemon interface {
	StackLogs(ctx context.Context, opts api.StackLogsOptions, handle func(api.LogLine) error) error
	Exits(ctx context.Context, req api.ExitsRequest) (api.ExitHistory, error)
}

// server answers the browser.
type server struct {
	address string
	daemon  daemon
	page    http.Handler // relays the daemon's own web page

	// secret authenticates the browser, as the first segment of each path. A cookie would leak to every other port of
	// 127.0.0.1.
	secret string
	// ticket is a single-use key that redirects to the secret's URL. The browser is started with the ticket, because
	// other users of this computer can read its command line.
	ticket       string
	isTicketUsed atomic.Bool
}

func newServer(address string, d daemon, toDaemon http.RoundTripper) *server {
	page := &httputil.ReverseProxy{
		Transport: toDaemon,
		ErrorLog:  slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL = &url.URL{Scheme: "http", Host: "localhost", Path: "/", RawQuery: r.In.URL.RawQuery}
			r.Out.Host = ""
			r.Out.Header = http.Header{"If-None-Match": r.In.Header["If-None-Match"]} // without other local programs' cookies
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			w.Header().Set("Refresh", "5") // a reloaded page has no script that would try again
			const advice = "\nThis page tries again every five seconds. To see more, run minictl cluster status."
			http.Error(w, "The cluster does not answer: "+err.Error()+advice, http.StatusBadGateway)
		},
	}
	return &server{address: address, daemon: d, page: page, secret: rand.Text(), ticket: rand.Text()}
}

func (s *server) url(key string) string { return "http://" + s.address + "/" + key + "/" }

// ServeHTTP implements http.Handler.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, rest, hasSlash := strings.Cut(strings.TrimPrefix(r.URL.Path, "/"), "/")
	hasKey := func(want string) bool { return subtle.ConstantTimeCompare([]byte(key), []byte(want)) == 1 }

	switch {
	case r.Host != s.address || isFromOtherSite(r): // checking Host stops DNS rebinding
		http.Error(w, "Paste the address that minictl dashboard has printed.", http.StatusForbidden)
	case r.Method != http.MethodGet:
		http.Error(w, "This page is read-only.", http.StatusMethodNotAllowed)
	case hasKey(s.ticket) && !s.isTicketUsed.Swap(true), hasKey(s.secret) && !hasSlash:
		http.Redirect(w, r, s.url(s.secret), http.StatusFound)
	case !hasKey(s.secret):
		http.Error(w, "Paste the address that minictl dashboard has printed. It is new with each run.", http.StatusForbidden)
	case rest == "":
		s.page.ServeHTTP(w, r)
	case rest == "logs":
		s.serveLogs(w, r)
	case rest == "exits":
		s.serveExits(w, r)
	default:
		http.NotFound(w, r)
	}
}

// isFromOtherSite reports whether a page of another origin has sent the request. Browsers label a request from another
// port of 127.0.0.1 as same-site.
func isFromOtherSite(r *http.Request) bool {
	site, origin := r.Header.Get("Sec-Fetch-Site"), r.Header.Get("Origin")
	return site == "cross-site" || site == "same-site" || (origin != "" && origin != "http://"+r.Host)
}
