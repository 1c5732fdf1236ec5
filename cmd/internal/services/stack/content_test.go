package stack

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestWhichServicesGetAVersion(t *testing.T) {
	const forwards, backwards = swarm.UpdateStateUpdating, swarm.UpdateStateRollbackStarted
	for name, c := range map[string]struct {
		direction, status swarm.UpdateState
		version           string
		previous          swarm.ServiceSpec
		isStartingOnData  bool
		want              string
	}{
		"behind":                   {direction: forwards, version: "old", want: "write"},
		"up to date":               {direction: forwards, version: "new", status: "completed"},
		"on its way":               {direction: forwards, version: "new", status: "updating", want: "watch"},
		"failed unseen":            {direction: forwards, version: "new", status: "paused", want: "watch"},
		"in another update":        {forwards, "updating", "old", specWithSecret("old", imageOf("app:0")), false, "wait"},
		"on its way to older data": {forwards, "updating", "newish", specWithSecret("old"), false, "write"},
		"starting on its data":     {backwards, "updating", "new", specWithSecret("old"), true, "keep"},
		"crashing on its data":     {backwards, "paused", "new", specWithSecret("old"), true, "write"},
	} {
		record := &object.Replacement{Replacement: api.Replacement{ID: "new", State: c.direction}, Noun: "secret", Name: "key", Former: "old"}
		service := swarm.Service{ID: "web", Spec: specWithSecret(c.version), UpdateStatus: &swarm.UpdateStatus{State: c.status}}
		state := &planning.State{Services: []swarm.Service{service, {Spec: want("bystander").Spec}}}
		state.Stored = map[string]*object.Service{"web": {Spec: service.Spec, Previous: &c.previous, Update: service.UpdateStatus}}
		state.ReplicaCounts = map[string]api.ReplicaCount{"web": {StartingOnData: c.isStartingOnData}}

		steps, isWaiting := planning.ContentSteps(state, record)
		var got string
		switch {
		case len(steps) == 1 && steps[0].Edit.Writes:
			got = "write"
		case len(steps) > 0:
			got = "watch"
		case isWaiting:
			got = "wait"
		case slices.Equal(record.Kept, []string{"web"}):
			got = "keep"
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestStuckServiceDoesNotEndTheOthersUpdates(t *testing.T) {
	for end, progress := range map[swarm.UpdateState]api.Replacement{
		swarm.UpdateStatePaused:         {ID: "wanted", State: swarm.UpdateStateUpdating, Error: "stuck"},
		swarm.UpdateStateRollbackPaused: {ID: "other", State: swarm.UpdateStateRollbackStarted, Error: "failed", UndoError: "stuck"},
	} {
		record := &object.Replacement{Replacement: progress, Noun: "secret", Name: "key", Former: "wanted"}
		stuck := swarm.Service{ID: "stuck", Spec: specWithSecret("wanted"), UpdateStatus: &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}}
		state := &planning.State{Services: []swarm.Service{stuck, {ID: "late", Spec: specWithSecret("other")}}}
		state.Stored = map[string]*object.Service{"late": {}}

		if steps, _ := planning.ContentSteps(state, record); len(steps) != 1 || steps[0].ID != "late" || finalState(record) != end {
			t.Errorf("%s: it ends as %s, after the steps %+v", end, finalState(record), steps)
		}
	}
}
