package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func job(atOnce, total uint64) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: &atOnce, TotalCompletions: &total}}
	}
}

// completed counts the slots and nodes that the job's present run has been through.
func completed(w *sim, name string) int {
	n := 0
	for _, t := range w.tasks {
		if t.Service == name && done(t) && current(w.services[name], t) {
			n++
		}
	}
	return n
}

func TestReplicatedJob(t *testing.T) {
	w := newSim(t, 2)
	w.create("sum", 0, job(2, 5))
	w.check = func() {
		n := 0
		for _, t := range w.tasks {
			if live(t) {
				n++
			}
		}
		if n > 2 {
			t.Fatalf("%d at once\n%s", n, w)
		}
	}

	broke := false
	w.breaks = func(t *object.Task) bool {
		breaks := !broke && t.Slot == 3 && running(t)
		broke = broke || breaks
		return breaks
	}

	w.run(time.Minute)
	if completed(w, "sum") != 5 || w.ids != 6 { // 5 and the one that failed
		t.Errorf("%d completed of %d\n%s", completed(w, "sum"), w.ids, w)
	}

	w.update("sum", image("v2")) // and all run again
	if completed(w, "sum") != 0 {
		t.Error("the last run counts for this one")
	}
	w.run(time.Minute)
	if completed(w, "sum") != 5 || w.ids != 11 {
		t.Errorf("%d completed of %d\n%s", completed(w, "sum"), w.ids, w)
	}
}

func TestJobAttempts(t *testing.T) {
	second, two := time.Second, uint64(2)
	w := newSim(t, 1)
	w.create("sum", 0, job(1, 2), policy(swarm.RestartPolicy{Delay: &second, MaxAttempts: &two}))
	w.breaks = func(t *object.Task) bool { return t.Slot == 0 }
	w.run(2 * time.Minute)
	if completed(w, "sum") != 1 || w.ids != 4 {
		t.Errorf("%d completed of %d\n%s", completed(w, "sum"), w.ids, w)
	}
}

func TestGlobalJob(t *testing.T) {
	w := newSim(t, 3)
	w.node(3).Spec.Availability = swarm.NodeAvailabilityPause
	w.create("all", 0, func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}} })
	w.run(20 * time.Second)
	if completed(w, "all") != 2 || w.ids != 2 {
		t.Errorf("%d completed\n%s", completed(w, "all"), w)
	}
	w.node(3).Spec.Availability = swarm.NodeAvailabilityActive // later ones, too
	w.run(20 * time.Second)
	if completed(w, "all") != 3 || w.ids != 3 {
		t.Errorf("%d completed\n%s", completed(w, "all"), w)
	}
}

// A host that is down may complete its part: then it has been done.
func TestJobHostDown(t *testing.T) {
	w := newSim(t, 2)
	w.create("sum", 0, job(2, 2))
	w.run(3 * time.Second)
	w.down(2)
	w.run(20 * time.Second)
	w.back(2, false)
	w.run(30 * time.Second)
	live := 0
	for _, t := range w.tasks {
		if t.Wanted() && !t.Ended() {
			live++
		}
	}

	if live > 0 || completed(w, "sum") < 2 {
		t.Errorf("%d live\n%s", live, w)
	}
}
