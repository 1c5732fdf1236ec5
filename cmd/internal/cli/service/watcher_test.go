package service

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/moby/moby/client"
)

// Docker's progress display shows only a slot's latest task, which has to carry the reason for the restart.
func TestRowsSayWhyAReplicaRestarts(t *testing.T) {
	for want, upgraded := range map[string]bool{"exit 1": true, "": false} {
		mux := http.NewServeMux()
		answer := func(path, body string) {
			mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, body) })
		}
		if answer("/v1.51/tasks", `[{"ID": "next", "ServiceID": "web", "DesiredState": "ready"}]`); upgraded {
			answer("/cluster/rollouts", `[{"Restarts": {"next": "exit 1"}}]`)
		}

		daemon := httptest.NewServer(mux)
		t.Cleanup(daemon.Close)
		cl, err := client.New(client.WithHost("tcp://"+daemon.Listener.Addr().String()), client.WithAPIVersion("1.51"))
		if err != nil {
			t.Fatal(err)
		}

		r, err := newWatcher(cl, io.Discard, true).TaskList(t.Context(), client.TaskListOptions{})
		if err != nil || r.Items[0].Status.Err != want {
			t.Errorf("%+v, %v, want %q", r.Items, err, want)
		}
	}
}

func TestScaleDownTellsStoppedDaemonFromDeadHost(t *testing.T) {
	for _, tt := range []struct {
		withoutDaemon, want string
		done                bool
	}{
		{`[]`, "may still run", true},
		{`["node1"]`, "start the daemon there", false},
	} {
		mux := http.NewServeMux()
		mux.HandleFunc("/v1.51/nodes/node1", func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"Status": {"State": "down"}}`)
		})
		mux.HandleFunc("/cluster/verdicts", func(w http.ResponseWriter, _ *http.Request) {
			io.WriteString(w, `{"Verdicts": {"web": {"Removing": [{"NodeID": "node1"}], "NodesWithoutDaemon": `+tt.withoutDaemon+`}}}`)
		})
		daemon := httptest.NewServer(mux)
		t.Cleanup(daemon.Close)
		cl, err := client.New(client.WithHost("tcp://"+daemon.Listener.Addr().String()), client.WithAPIVersion("1.51"))
		if err != nil {
			t.Fatal(err)
		}

		var out strings.Builder
		w := newWatcher(cl, &out, false)
		w.watch("web", "web")
		done, err := w.checkScaleDown(t.Context())
		if err != nil || done != tt.done || !strings.Contains(out.String(), tt.want) {
			t.Errorf("%+v: got %v, %q, %v", tt, done, out.String(), err)
		}
	}
}
