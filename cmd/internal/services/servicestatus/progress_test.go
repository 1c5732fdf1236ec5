package servicestatus

import (
	"fmt"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestProgress(t *testing.T) {
	global := swarm.ServiceSpec{Mode: swarm.ServiceMode{Global: &swarm.GlobalService{}}}
	job := swarm.ServiceSpec{Mode: swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{
		MaxConcurrent: new(uint64(1)), TotalCompletions: new(uint64(3)),
	}}}

	// A task that is "updated" has another version than its service, and here also another spec.
	for _, tt := range []struct {
		spec        swarm.ServiceSpec
		tasks, want string // wanted, started, running, completed, stopped, unconfirmed, awaited, restarts
	}{
		{twoReplicas(), "1 up running running, 2 up running running", "2 2 2 0 false false [] map[]"},
		{twoReplicas(), "1 up running running updated, 1 up ready ready, 2 up running running updated", "2 0 0 0 false false [1] map[]"},
		{twoReplicas(), "1 up running preparing, 2 - running pending full", "2 0 0 0 false false [1] map[]"},
		{twoReplicas(), "1 dead running running, 1 up running preparing", "2 0 0 0 false false [1] map[]"},
		{twoReplicas(), "1 up shutdown failed oom, 1 up ready ready", "2 1 0 0 false false [1] map[1:oom]"},
		{twoReplicas(), "1 up running failed", "2 1 0 0 false false [] map[]"},
		{twoReplicas(), "1 up shutdown complete once, 2 up shutdown failed once", "2 2 0 1 true false [] map[]"},
		{twoReplicas(), "1 dead running running once", "2 0 0 0 true true [] map[]"},
		{twoReplicas(), "1 dead running running once, 2 up shutdown failed once", "2 1 0 0 true false [] map[]"},
		{twoReplicas(), "1 up shutdown failed once, 1 up running running updated", "2 0 0 0 false false [] map[]"},
		{global, "0 up running running, 0 dead running running, 0 paused shutdown failed once", "2 1 1 0 false false [] map[]"},
		{job, "0 up complete complete job, 1 up complete running job", "3 2 0 1 false false [1] map[]"},
	} {
		f := facts()
		tasks := parse(f, tt.tasks)
		for _, task := range tasks {
			task.Spec.ForceUpdate = task.Version
		}

		c := f.Progress([]*object.Service{{Spec: tt.spec}}, tasks)[0]
		got := fmt.Sprint(c.Wanted, c.Started, c.Running, c.Completed, c.Stopped, c.StopUnconfirmed, []string{c.Awaited}, c.Restarts)
		if got != tt.want {
			t.Errorf("%s\n got %s\nwant %s", tt.tasks, got, tt.want)
		}
	}
}

func TestUnpauseCommand(t *testing.T) {
	for _, tt := range []struct{ stack, task, want string }{
		{"shop", "1 up running running", "minictl compose -p shop unpause db"},
		{"shop", "1 up running starting", "minictl compose -p shop unpause db"},
		{"", "1 up running running", "minictl --node up unpause 0_reboot"},
		{"shop", "1 dead running running", ""},
		{"shop", "1 up shutdown running", ""},
	} {
		spec := twoReplicas()
		spec.Name = "shop_db"
		spec.Labels = map[string]string{api.LabelStack: tt.stack}
		spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: "true"}}

		f := facts()
		tasks := parse(f, tt.task)
		tasks[0].Spec = spec.TaskTemplate
		tasks[0].Status.Down, tasks[0].Status.Paused = "its container is paused", true
		tasks[0].Status.Container = "0;reboot"
		if got := f.Progress([]*object.Service{{Spec: spec}}, tasks)[0].UnpauseCommand; got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.task, got, tt.want)
		}
	}
}

func TestRejectionIsFinalOnlyAfterTheUpdate(t *testing.T) {
	for state, want := range map[swarm.UpdateState]bool{swarm.UpdateStateUpdating: false, swarm.UpdateStateCompleted: true} {
		service := &object.Service{Spec: twoReplicas(), Update: &swarm.UpdateStatus{State: state}}
		f := facts()
		if got := f.Progress([]*object.Service{service}, parse(f, "1 up running rejected once"))[0].Stopped; got != want {
			t.Errorf("update %s: Stopped is %t", state, got)
		}
	}
}

func TestJobStaysCompletedWithAnotherSpec(t *testing.T) {
	job := &object.Service{Job: &swarm.JobStatus{}}
	job.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(uint64(1))}
	f := facts()
	tasks := parse(f, "0 up complete complete job updated")
	tasks[0].Spec.ContainerSpec = &swarm.ContainerSpec{Secrets: []*swarm.SecretReference{{SecretID: "old"}}}

	if count := f.Progress([]*object.Service{job}, tasks)[0]; count.Completed != 1 {
		t.Errorf("got %+v", count)
	}
}

func TestStoppedServiceHasFinished(t *testing.T) {
	for _, tt := range []struct {
		tasks              string
		isRestored, wanted bool
	}{
		{tasks: "1 up shutdown complete once updated", wanted: true},
		{tasks: "1 up shutdown complete once, 1 up shutdown failed once updated", wanted: true},
		{tasks: "1 up shutdown complete once, 1 up shutdown shutdown once"},
		{tasks: "1 up shutdown complete once, 2 up shutdown shutdown once"},
		{tasks: "1 up shutdown failed once"},
		{tasks: "1 up shutdown shutdown once", isRestored: true},
		{isRestored: true, wanted: true},
		{},
	} {
		service := &object.Service{Spec: twoReplicas(), RestoredAsFinished: tt.isRestored}
		service.Stopped = true
		f := facts()
		if got := f.Progress([]*object.Service{service}, parse(f, tt.tasks))[0].HasFinished; got != tt.wanted {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}
