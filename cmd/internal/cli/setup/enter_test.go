package setup

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// TestEntryWithoutAnswer: a daemon goes on after it has lost its client, so only its answer tells that it has given up.
func TestEntryWithoutAnswer(t *testing.T) {
	for want, enter := range map[string]http.HandlerFunc{
		"in no cluster":                      func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusConflict) },
		"It may still be entering a cluster": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/cluster/init", enter)
		mux.HandleFunc("/cluster/status", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") })
		daemon := httptest.NewServer(mux)
		t.Cleanup(daemon.Close)

		docker, err := client.New(client.WithHost("tcp://" + daemon.Listener.Addr().String()))
		if err != nil {
			t.Fatal(err)
		}

		c := console.New(io.NopCloser(strings.NewReader("")), io.Discard, io.Discard)
		a := &addition{c: c, host: &host{cluster: clusterapi.New(docker)}, plan: plan.Addition{Entry: plan.Init}}
		if err := a.enterOnce(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
