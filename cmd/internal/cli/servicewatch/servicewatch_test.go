package servicewatch_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clitest"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// crashingDaemon has the service shop_web, whose five replicas all fail once more before each verdict. Like a daemon with a
// short task history, it shows only the latest failures, whose exit code is the number of the round.
func crashingDaemon(t *testing.T) *clitest.Daemon {
	t.Helper()
	var round atomic.Int32
	var updated atomic.Bool

	type listing struct {
		Services []api.Rollout
		Tasks    []swarm.Task
	}
	state := func() listing {
		web := swarm.Service{ID: "w", Spec: swarm.ServiceSpec{
			Annotations:  swarm.Annotations{Name: "shop_web", Labels: map[string]string{api.LabelStack: "shop"}},
			Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(5))}},
			TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web"}},
		}}
		s := listing{Services: []api.Rollout{{Service: web, ReplicaCount: api.ReplicaCount{Wanted: 5}}}}
		n := round.Load()
		for slot := 1; slot <= 5; slot++ {
			status := swarm.TaskStatus{State: swarm.TaskStateFailed, Err: fmt.Sprint("exit ", n)}
			status.Timestamp = status.Timestamp.AddDate(0, 0, int(n))
			s.Tasks = append(s.Tasks, swarm.Task{ID: fmt.Sprint(n, "-", slot), ServiceID: "w", Slot: slot, NodeID: "h1", Status: status})
		}
		return s
	}

	d := clitest.Start(t)
	d.Handle("GET /info", clitest.JSON(200, `{"Swarm": {"LocalNodeState": "active", "ControlAvailable": true}}`))
	d.Handle("GET /cluster/stacks/shop/dependencies", clitest.JSON(200, `{}`))
	d.Handle("GET /cluster/stacks/shop", clitest.JSON(200, `{"Name": "shop"}`))
	d.Handle("GET /nodes", clitest.JSON(200, `[]`))
	d.Handle("GET /cluster/rollouts", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(state().Services)
	})
	d.Handle("GET /tasks", func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(state().Tasks) })
	d.Handle("GET /services/{id}", func(w http.ResponseWriter, _ *http.Request) {
		web := state().Services[0].Service
		if updated.Load() && round.Load() > verdict.MaxFailures {
			web.UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused, Message: "by the leader"}
		}
		json.NewEncoder(w).Encode(web)
	})
	d.Handle("POST /services/w/update", func(w http.ResponseWriter, _ *http.Request) {
		updated.Store(true)
		fmt.Fprint(w, `{}`)
	})
	d.Handle("POST /cluster/verdicts", func(w http.ResponseWriter, r *http.Request) {
		var request api.VerdictRequest
		if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
			t.Error(err)
		}
		if !request.CountExits {
			round.Add(1)
		}
		response, err := clitest.Verdicts(request, state().Services, state().Tasks, nil)
		if err != nil {
			t.Error(err)
		}
		json.NewEncoder(w).Encode(response)
	})
	return d
}

func TestComposeSaysWhyItsOperationHasFailed(t *testing.T) {
	for _, command := range []string{"start", "restart", "scale web=5"} {
		d := crashingDaemon(t)
		d.Handle("POST /cluster/operations", clitest.JSON(200, `{"Rollout": {"ID": "o1", "State": "deploying"}}`))
		d.Handle("GET /cluster/operations/o1", clitest.JSON(200, `{"ID": "o1", "State": "failed", "Error": "web has failed: exit 3",
			"Services": [{"Service": "shop_web", "Begun": true, "Failure": {"Why": "exit 3", "Host": "h1"}}]}`))

		r := clitest.Run(t, d, strings.Fields("compose -p shop "+command)...)
		if r.Code != 1 || !strings.Contains(r.Err, "shop_web failed on h1: exit 3\n") || !strings.Contains(r.Err, "web has failed: exit 3\n") {
			t.Errorf("%s: %+v", command, r)
		}
	}
}

// As with Swarm, the command waits through a crash loop, until the update is paused. It prints each new error once.
func TestServiceUpdateWithFiveCrashingReplicas(t *testing.T) {
	r := clitest.Run(t, crashingDaemon(t), "service", "update", "--force", "shop_web")
	if r.Code != 1 || !strings.Contains(r.Err, "update paused: by the leader") {
		t.Errorf("%+v", r)
	}
	for round, want := range []int{0, 1, 1, 1, 1} { // round 0 came before the command
		if got := strings.Count(r.Err, fmt.Sprintf("shop_web failed on h1: exit %d\n", round)); got != want {
			t.Errorf("round %d is reported %d times:\n%s", round, got, r.Err)
		}
	}
}
