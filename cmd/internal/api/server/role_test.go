package server

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/common"
)

const notAManager = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. " +
	"Please run this command on a manager node or promote the current node to a manager. Managers: host2, host1."

// refusedAsWorker reports whether a host in that state answers a request with a worker's refusal.
func refusedAsWorker(t *testing.T, state, method, path, body string) bool {
	t.Helper()
	f := &fakes{}
	f.s.state = state

	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	New(f.config(t)).ServeHTTP(w, r)

	var got common.ErrorResponse
	return w.Code == http.StatusServiceUnavailable && json.Unmarshal(w.Body.Bytes(), &got) == nil && got.Message == notAManager
}

// A route of a new family fails this test until it is listed as one that concerns this host alone.
func TestEveryRouteOnAWorker(t *testing.T) {
	local := []string{
		"", "ui", "_ping", "version", "info", "events", "system", "auth", "distribution", "plugins", "session", "grpc",
		"containers", "exec", "commit", "images", "build", "networks", "volumes",
	}
	exceptions := []string{
		"POST /volumes/move",
		"POST /swarm/init", "POST /swarm/join", "POST /swarm/leave",
		"POST /cluster/init", "POST /cluster/join", "POST /cluster/leave", "POST /cluster/restore", "POST /cluster/rejoin",
		"POST /cluster/rejoin/plan", "POST /cluster/restore/plan", "DELETE /cluster/rejoin/dropped", "POST /cluster/advertise",
		"POST /cluster/claim", "POST /cluster/find", "GET /cluster/status", "POST /cluster/doctor", "GET /cluster/findings",
		"POST /cluster/firewall",
	}

	wildcard := regexp.MustCompile(`\{.*?\}`)
	for _, r := range (Config{}).routes(nil) {
		method, path := strings.Replace(r.Method, anyMethod, "GET", 1), wildcard.ReplaceAllString(r.Pattern, "x")
		works := slices.Contains(local, strings.Split(path, "/")[1]) != slices.Contains(exceptions, method+" "+path)

		if refused := refusedAsWorker(t, "active/worker", method, "/v1.41"+path, ""); refused == works {
			t.Errorf("%s %s on a worker: refused: %v", method, path, refused)
		}
		if refusedAsWorker(t, "active/manager", method, path, "") {
			t.Errorf("%s %s is refused on a manager", method, path)
		}
	}

	if !refusedAsWorker(t, "active/worker", "POST", "/swarm/init", `{"ForceNewCluster": true}`) {
		t.Error("a worker takes --force-new-cluster")
	}
}
