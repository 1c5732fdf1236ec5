package cli_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
)

// answerTogether holds back each answer until n requests have arrived.
func answerTogether(t *testing.T, n int, answer http.HandlerFunc) http.HandlerFunc {
	var mu sync.Mutex
	haveArrived := make(chan struct{})
	return func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		if n--; n == 0 {
			close(haveArrived)
		}
		mu.Unlock()

		select {
		case <-haveArrived:
		case <-time.After(clitest.Patience):
			t.Errorf("%s came without the other requests", r.URL.Path)
		}
		answer(w, r)
	}
}

func TestSeveralContainersAreStoppedAtOnce(t *testing.T) {
	for verb, route := range map[string]string{
		"stop": "POST /containers/{ref}/stop", "kill": "POST /containers/{ref}/kill", "rm": "DELETE /containers/{ref}",
		"pause": "POST /containers/{ref}/pause", "unpause": "POST /containers/{ref}/unpause",
	} {
		d := clitest.Start(t)
		d.Handle(route, answerTogether(t, 3, clitest.Empty(http.StatusNoContent)))

		r := clitest.Run(t, d, verb, "web", "db", "web", "cache")
		if r.Code != 0 || r.Out != "web\ndb\nweb\ncache\n" || len(d.Requests()) != 3 {
			t.Errorf("%s: %+v after %v", verb, r, d.Requests())
		}
	}
}

func TestEachOfSeveralContainersHasItsOwnRefusal(t *testing.T) {
	far := clitest.Start(t)
	far.Handle("HEAD /_ping", func(http.ResponseWriter, *http.Request) { t.Error("a replica's host was asked for its version") })
	far.Handle("POST /containers/{id}/stop", answerTogether(t, 2, clitest.Empty(http.StatusNoContent)))

	const replica = `"NodeID": "h2", "Labels": {"` + api.LabelLasting + `": "true"},
		"Spec": {"ContainerSpec": {"Labels": {"com.docker.compose.project": "shop", "com.docker.compose.service": "db"}}}`
	d := manager(t, map[string]*clitest.Daemon{"h2": far})
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /tasks", clitest.JSON(200, `[
		{`+replica+`, "Slot": 1, "Status": {"ContainerStatus": {"ContainerID": "c1"}}},
		{`+replica+`, "Slot": 2, "Status": {"ContainerStatus": {"ContainerID": "c2"}}}]`))
	d.Handle("POST /containers/{ref}/stop", answerTogether(t, 5, func(w http.ResponseWriter, r *http.Request) {
		ref := r.PathValue("ref")
		if host, isElsewhere := strings.CutPrefix(ref, "on-"); isElsewhere {
			w.Header().Set(api.ElsewhereHeader, host)
		}
		noSuchContainer(ref)(w, r)
	}))

	r := clitest.Run(t, d, "stop", "on-west", "shop-db-1", "nowhere", "shop-db-2", "on-east")
	if r.Code != 1 || r.Out != "shop-db-1\nshop-db-2\n" {
		t.Errorf("%+v", r)
	}
	for i, want := range []string{"--node west", "No such container: nowhere\n", "--node east", "on-west, nowhere, on-east"} {
		if lines := strings.SplitAfter(r.Err, "\n"); len(lines) <= i || !strings.Contains(lines[i], want) {
			t.Errorf("line %d lacks %q:\n%s", i+1, want, r.Err)
		}
	}
}
