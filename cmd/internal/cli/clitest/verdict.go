package clitest

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// serveVerdicts answers as a real daemon would, about the services, tasks and nodes that the test's handlers list.
func (d *Daemon) serveVerdicts(w http.ResponseWriter, r *http.Request) {
	var request api.VerdictRequest
	decodeErr := json.NewDecoder(r.Body).Decode(&request)

	var rollouts []api.Rollout
	if !d.list("/cluster/rollouts", &rollouts) {
		var services []swarm.Service
		d.list("/services", &services)
		for _, service := range services {
			rollouts = append(rollouts, api.Rollout{Service: service})
		}
	}

	state := verdict.ClusterState{Now: time.Now()}
	ids := map[string]bool{}
	for _, rollout := range rollouts {
		if verdict.IsRequested(request, rollout.Service.ID, rollout.Service.Spec.Name) {
			state.Services = append(state.Services, rollout)
			ids[rollout.Service.ID] = true
		}
	}
	filters, _ := json.Marshal(map[string]map[string]bool{"service": ids}) // cannot fail
	d.list("/tasks?filters="+url.QueryEscape(string(filters)), &state.Tasks)
	d.list("/nodes", &state.Nodes)

	response, err := verdict.Respond(request, state)
	if err := cmp.Or(decodeErr, err); err != nil {
		Fail(http.StatusBadRequest, err.Error())(w, r)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // fails only if the client is gone
}

// list decodes the answer of the test's handler for a GET, and reports whether there is one.
func (d *Daemon) list(target string, into any) bool {
	w := httptest.NewRecorder()
	d.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	return w.Code == http.StatusOK && json.Unmarshal(w.Body.Bytes(), into) == nil
}
