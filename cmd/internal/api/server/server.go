package server

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/compat"
	"github.com/minictl/minictl/cmd/internal/api/input"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
)

// server passes each request to the handler of its route.
type server struct {
	log       *slog.Logger
	routes    []router.Route
	access    accessChecker
	overview  OverviewBackend    // may be nil
	explain   func(error) string // may be nil
	hasQuorum func() bool        // may be nil
	// awaitChanges is Config.AwaitChanges. It may be nil.
	awaitChanges func(ctx context.Context) error
}

// New returns the handler for the API and the web page. It needs HTTP/1.1, because attach and exec hijack the
// connection.
func New(cfg Config) http.Handler {
	access := accessChecker{system: cfg.System, cluster: cfg.Cluster, witnessNotice: cfg.Witness}
	return &server{
		log: cfg.Log, routes: cfg.routes(access), access: access, overview: cfg.Overview, explain: cfg.Explain,
		hasQuorum: cfg.HasQuorum, awaitChanges: cfg.AwaitChanges,
	}
}

// ServeHTTP finds the route, and turns an error or a panic into an answer.
func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	tracked := &router.TrackingWriter{ResponseWriter: w}
	defer s.recoverPanic(tracked, r)
	header := tracked.Header()
	header.Set("Server", api.ServerName)
	header.Set(api.ProtocolHeader, strconv.Itoa(protocol.Number))
	header.Set("Api-Version", compat.MaxVersion)
	header.Set("Ostype", "linux")
	header.Set("Docker-Experimental", "false")

	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		r = r.WithContext(api.WithRequester(r.Context(), router.Requester(r)))
	}
	s.logRemote(r)
	if err := s.dispatch(tracked, r); err != nil {
		s.respondWithError(tracked, r, err)
	}
}

// dispatch finds a request's route, checks the route's access rules, and calls its handler.
func (s *server) dispatch(w http.ResponseWriter, r *http.Request) error {
	// Like docker, check the version first, since a wrong version affects every call.
	requestedVersion, segments := splitPath(r.URL.Path)
	version, err := compat.Negotiate(requestedVersion, r.UserAgent())
	if err != nil {
		return err
	}

	route, name := findRoute(s.routes, r.Method, segments)
	if route == nil {
		writeError(w, http.StatusNotFound, "page not found")
		return nil
	}
	if err := s.access.checkRoleAndCaller(route, r); err != nil {
		return err
	}

	query, err := parseQuery(r.URL.RawQuery)
	if err != nil {
		return err
	}
	if err := s.access.checkInCluster(r.Context(), route); err != nil {
		return err
	}
	if err := s.admitChange(route, r); err != nil {
		return err
	}
	if s.hasQuorum != nil && !route.Access.Has(api.AllowWorker) {
		w.Header().Set(api.QuorumHeader, strconv.FormatBool(s.hasQuorum()))
	}
	explain := func(err error) string { return s.explainError(r, err) }
	err = route.Handler(w, &router.Request{Request: r, Name: name, Version: version, Query: query, ExplainError: explain})

	// Another container may be missing instead, such as one whose network this one shares.
	if detail := apierror.DetailOf(err); name != "" && detail.Missing == name {
		detail.Code = api.CodeNoSuchContainer
		return apierror.With(err, detail)
	}
	return err
}

// parseQuery rejects a malformed query, whose bad parameters http.Request would silently drop, and NUL characters.
func parseQuery(raw string) (url.Values, error) {
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, apierror.Invalid("invalid query: %s", input.Clip(err.Error()))
	}
	for key, values := range query {
		if strings.Contains(key+strings.Join(values, ""), "\x00") {
			return nil, apierror.Invalid("invalid query: parameter %s holds a NUL character", input.Quote(key))
		}
	}
	return query, nil
}

// logRemote logs a request that another host has relayed.
func (s *server) logRemote(r *http.Request) {
	caller, isRemote := router.RemoteCaller(r)
	if !isRemote || r.URL.Path == "/_ping" {
		return
	}
	// Query, headers and body stay out of the log, because they may hold secrets.
	log := s.log
	if r.Header.Get(api.AuthorHeader) != "" {
		log = log.With("author", api.RequesterOf(r.Context()).Author)
	}
	log.Info("remote request",
		"node", caller.Node, "user", input.Clip(caller.User), "method", input.Clip(r.Method), "path", input.Clip(r.URL.Path))
}
