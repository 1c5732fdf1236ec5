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
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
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

	ids := map[string]bool{}
	for _, rollout := range rollouts {
		if verdict.IsRequested(request, rollout.Service.ID, rollout.Service.Spec.Name) {
			ids[rollout.Service.ID] = true
		}
	}
	filters, _ := json.Marshal(map[string]map[string]bool{"service": ids}) // cannot fail
	var tasks []swarm.Task
	var nodes []swarm.Node
	d.list("/tasks?filters="+url.QueryEscape(string(filters)), &tasks)
	d.list("/nodes", &nodes)

	response, err := Verdicts(request, rollouts, tasks, nodes)
	if err := cmp.Or(decodeErr, err); err != nil {
		Fail(http.StatusBadRequest, err.Error())(w, r)
		return
	}
	_ = json.NewEncoder(w).Encode(response) // fails only if the client is gone
}

// Verdicts returns the answer of a daemon whose API shows these objects.
func Verdicts(request api.VerdictRequest, rollouts []api.Rollout, tasks []swarm.Task, nodes []swarm.Node) (api.VerdictResponse, error) {
	state := verdict.ClusterState{Now: time.Now(), Nodes: nodes}
	for _, r := range rollouts {
		service := &object.Service{ID: r.Service.ID, Spec: r.Service.Spec, Update: r.Service.UpdateStatus}
		state.Services = append(state.Services, verdict.Service{Service: service, Replicas: r.ReplicaCount})
	}

	shown := map[*object.Task]swarm.Task{}
	for _, t := range tasks {
		stored := &object.Task{
			ID: t.ID, Service: t.ServiceID, Created: t.CreatedAt, Slot: t.Slot, Node: t.NodeID, Spec: t.Spec, Desired: t.DesiredState,
			Iteration: t.JobIteration,
			Status:    objecttest.WithEnd(object.Status{State: t.Status.State, Err: t.Status.Err, Time: t.Status.Timestamp}),
		}
		state.Tasks = append(state.Tasks, stored)
		shown[stored] = t
	}
	return verdict.Respond(request, state, func(task *object.Task) swarm.Task { return shown[task] })
}

// list decodes the answer of the test's handler for a GET, and reports whether there is one.
func (d *Daemon) list(target string, into any) bool {
	w := httptest.NewRecorder()
	d.mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	return w.Code == http.StatusOK && json.Unmarshal(w.Body.Bytes(), into) == nil
}
