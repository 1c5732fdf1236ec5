package server

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

// admitChange refuses a change from a minictl of another protocol, and holds any other change until the daemon takes changes.
func (s *server) admitChange(route *router.Route, r *http.Request) error {
	if !endpoint.IsChange(r.Method, route.Pattern) {
		return nil
	}

	if isFromMinictl(route, r) && r.Header.Get(api.ProtocolHeader) != strconv.Itoa(protocol.Number) {
		// Status 400 is docker's for a client of the wrong version. Clients repeat a request after 409 or 503.
		return apierror.Invalid("this minictl cannot make changes here, because the daemon is of another release: "+
			"install minictl %s on the machine where you typed the command", version.String())
	}
	if s.awaitChanges == nil || slices.Contains(waysOut(), r.Method+" "+route.Pattern) {
		return nil
	}
	return s.awaitChanges(r.Context())
}

// waysOut returns the changes that are never held, because no upgrade ends without a quorum or on a full disk.
func waysOut() []string {
	return []string{
		"POST " + endpoint.ClusterRecover.Path, "POST " + endpoint.ClusterRejoin.Path, "POST " + endpoint.ClusterLeave.Path,
		"DELETE /containers/{id}", "DELETE /containers/{name...}",
		"DELETE /images/{name...}", "DELETE /volumes/{name}", "POST /build/prune",
	}
}

// isFromMinictl tells minictl's client, of any release, from Docker's clients and other users of the API.
func isFromMinictl(route *router.Route, r *http.Request) bool {
	if r.Header.Get(api.ProtocolHeader) != "" || strings.HasPrefix(r.UserAgent(), "minictl/") {
		return true
	}

	// Up to 0.4.0, minictl names itself only on Docker's routes. On its own routes it sends Go's default agent, with the placeholder
	// host of moby's client. That client itself has no way to call those routes.
	return route.Endpoint != nil && r.UserAgent() == "Go-http-client/1.1" && r.Host == "api.moby.localhost"
}
