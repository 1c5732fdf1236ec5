package agent

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/probe"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

func (h *host) probe(_ context.Context, request probe.Request) (probe.Response, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	results := slices.Repeat([]api.ProbeResult{h.answer}, len(request.Routes))
	return probe.Response{Results: results, Healthy: h.containers[request.Container].State.Health != nil}, nil
}

// startAnswering starts a replica that gives one answer to all requests. Its route has answered before the update.
func (r *rig) startAnswering(answer api.ProbeResult, update swarm.UpdateState, healthy bool) {
	baseline := map[string]object.RouteAnswer{"w": {Grade: api.GradeRejected}}
	service := object.Service{ID: "s", Baseline: baseline, Update: &swarm.UpdateStatus{State: update}}
	service.Spec.Labels = map[string]string{api.LabelRoutes: "w:80", api.LabelStack: "shop"}
	r.put(object.KeyService+"s", service)
	r.routed(swarm.TaskStateRunning, 80)
	r.with(func() {
		r.answer = answer
		if healthy {
			r.containers[it].State.Health = &container.Health{Status: container.Healthy}
			r.report(r.containers[it])
		}
	})
	synctest.Wait()
	r.listen("0.0.0.0:80")
}

func TestReadyOnceItAnswers(t *testing.T) {
	const updating, paused, completed = swarm.UpdateStateUpdating, swarm.UpdateStatePaused, swarm.UpdateStateCompleted
	broken, warming := api.ProbeResult{Status: 500}, api.ProbeResult{Status: 503}
	hangs := api.ProbeResult{Failure: api.ProbeTimeout}

	for name, c := range map[string]struct {
		answer           api.ProbeResult
		update           swarm.UpdateState
		sibling, healthy bool
		after            time.Duration
		failure          string
	}{
		"an update gives 404":      {answer: api.ProbeResult{Status: 404}, update: updating},
		"an update gives 500":      {answer: broken, update: updating, after: verdict.ErrorTimeout, failure: "now gives 500"},
		"although it is healthy":   {answer: broken, update: updating, healthy: true, after: verdict.ErrorTimeout, failure: "500"},
		"an update loops":          {answer: api.ProbeResult{Status: 301, Loop: true}, update: updating, after: verdict.ErrorTimeout, failure: "endless"},
		"an update hangs":          {answer: hangs, update: updating, after: verdict.AnswerTimeout, failure: "no answer"},
		"an update never warms up": {answer: warming, update: updating, after: verdict.WarmUpTimeout, failure: "503"},
		"maintenance":              {answer: warming, update: updating, healthy: true, sibling: true},
		"paused beside a good one": {answer: broken, update: paused, sibling: true, after: verdict.ErrorTimeout, failure: "500"},
		"paused and alone":         {answer: broken, update: paused},
		"a rollback":               {answer: broken, update: swarm.UpdateStateRollbackStarted, sibling: true},
		"a restart warms up alone": {answer: warming, update: completed},
		"or beside a good one":     {answer: warming, update: completed, sibling: true, after: holdBackTimeout},
		"a restart hangs":          {answer: hangs, update: completed, after: holdBackTimeout},
		"a restart drops requests": {answer: api.ProbeResult{Failure: api.ProbeClosed}, update: completed},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				if c.sibling {
					r.put(object.KeyTask+"old", object.Task{ID: "old", Name: "web", Node: "host2", Desired: swarm.TaskStateRunning})
					r.put(object.KeyStatus+"old", object.Status{Node: "host2", State: swarm.TaskStateRunning})
				}
				r.startAnswering(c.answer, c.update, c.healthy)
				if c.after > 0 {
					r.pass(c.after - time.Second)
					r.shows(swarm.TaskStateStarting, "https://w gives", false)
				}

				r.pass(3 * time.Second)
				if c.failure != "" {
					r.shows(swarm.TaskStateFailed, c.failure, false)
				} else {
					r.shows(swarm.TaskStateRunning, "", true)
				}
			})
		})
	}
}

func TestErrorsAreExcusedWhileTheDatabaseStarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		db := object.Service{ID: "db"}
		db.Spec.Labels = map[string]string{api.LabelStack: "shop"}
		r.put(object.KeyService+"db", db)
		r.put(object.KeyTask+"db", object.Task{ID: "db", Service: "db", Name: "db", Node: "host2", Desired: swarm.TaskStateRunning})

		r.startAnswering(api.ProbeResult{Status: 500}, swarm.UpdateStateUpdating, false)
		r.pass(3 * verdict.ErrorTimeout)
		r.with(func() { r.answer.Status = 200 })
		r.pass(time.Second)
		r.shows(swarm.TaskStateRunning, "", true)
	})
}

func TestListeningOnHostnameFailsQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.listen("10.0.1.5:80")
		r.routed(swarm.TaskStateRunning, 80)
		r.pass(misboundTimeout + time.Second)
		r.shows(swarm.TaskStateFailed, "set HOSTNAME=0.0.0.0", false)
	})
}
