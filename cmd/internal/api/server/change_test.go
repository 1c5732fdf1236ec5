package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster/data/protocol"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/version"
)

func TestChangesFromAnotherProtocol(t *testing.T) {
	const goAgent, mobyHost = "Go-http-client/1.1", "api.moby.localhost"
	ours, next := strconv.Itoa(protocol.Number), strconv.Itoa(protocol.Number+1)
	for _, c := range []struct {
		name, request, agent, host, protocol string
		refused                              bool
	}{
		{"a released client", "DELETE /v1.51/volumes/x", "minictl/0.4.0", mobyHost, "", true},
		{"a released client on minictl's route", "DELETE /cluster/alerts/x", goAgent, mobyHost, "", true},
		{"a later client", "DELETE /cluster/alerts/x", goAgent, mobyHost, next, true},
		{"a released client that reads", "GET /v1.51/volumes/x", "minictl/0.4.0", mobyHost, "", false},
		{"a released client that waits", "POST /v1.51/containers/x/wait", "minictl/0.4.0", mobyHost, "", false},
		{"this client", "DELETE /v1.51/volumes/x", "minictl/0.4.0", mobyHost, ours, false},
		{"this client on minictl's route", "DELETE /cluster/alerts/x", goAgent, mobyHost, ours, false},
		{"docker", "DELETE /v1.51/volumes/x", "Docker-Client/28.0.0 (linux)", mobyHost, "", false},
		{"Docker's SDK for Go", "DELETE /v1.51/volumes/x", goAgent, mobyHost, "", false},
		{"a program in Go", "DELETE /cluster/alerts/x", goAgent, "localhost", "", false},
		{"curl", "DELETE /cluster/alerts/x", "curl/8.5.0", "localhost", "", false},
	} {
		for _, host := range []situation{onManager, {swarmState: onManager.swarmState, remote: true}} {
			method, path, _ := strings.Cut(c.request, " ")
			r := httptest.NewRequest(method, "http://"+c.host+path, nil)
			r.Header.Set("User-Agent", c.agent)
			r.Header.Set(api.ProtocolHeader, c.protocol)

			w, description := host.serve(r)
			refused := strings.HasPrefix(description, "\t400 ") && strings.Contains(description, "install minictl "+version.String())
			if refused != c.refused || !refused && w.Code >= http.StatusBadRequest || w.Header().Get(api.ProtocolHeader) != ours {
				t.Errorf("%s, relayed: %v: %v\n%s", c.name, host.remote, w.Header(), description)
			}
		}
	}
}

// The golden file lists the routes other than GET and HEAD that are never held.
func TestAwaitChanges(t *testing.T) {
	var passed strings.Builder
	wildcard := regexp.MustCompile(`\{.*?\}`)
	for _, route := range (Config{}).routes(nil) {
		spy := &spyBackend{swarmState: onManager.swarmState}
		cfg := spy.config()
		cfg.AwaitChanges = func(context.Context) error { return apierror.Unavailable("held") }

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		method, path := strings.Replace(route.Method, anyMethod, "DELETE", 1), "/v1.51"+wildcard.ReplaceAllString(route.Pattern, "x")
		w := httptest.NewRecorder()
		New(cfg).ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, path, nil))

		held := strings.Contains(w.Body.String(), `"held"`)
		if held && len(spy.calls) > 0 {
			t.Errorf("%s %s was held, but has called %q", method, path, spy.calls)
		}
		isWayOut := slices.Contains(waysOut(), method+" "+route.Pattern)
		if held != (endpoint.IsChange(method, path) && !isWayOut) {
			t.Errorf("%s %s: held: %v, but the client thinks otherwise", method, path, held)
		}
		if !held && method != http.MethodGet && method != http.MethodHead {
			passed.WriteString(method + " " + route.Pattern + "\n")
		}
	}
	checkGolden(t, "nochange", passed.String())
}
