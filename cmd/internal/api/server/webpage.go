package server

import (
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api/input"
)

// WebPage serves only the web page, for a TCP port that browsers can reach. On loopback it accepts only local host
// names, to prevent DNS rebinding. On a network address it accepts any name, as the API does.
func WebPage(page http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case mayBeDNSRebinding(r):
			http.Error(w, "this is not "+input.Quote(r.Host)+": open this page as 127.0.0.1 or localhost", http.StatusForbidden)
		case r.Method != http.MethodGet && r.Method != http.MethodHead:
			http.Error(w, "read only", http.StatusMethodNotAllowed)
		case r.URL.Path != "/" && r.URL.Path != "/ui":
			http.NotFound(w, r)
		default:
			page.ServeHTTP(w, r)
		}
	})
}
