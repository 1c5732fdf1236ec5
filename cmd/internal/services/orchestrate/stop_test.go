package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// setStopped stops or starts a service as the API does.
func (w *sim) setStopped(name, value string) {
	s := *w.services[name]
	s.Stopped = value == "true"
	s.Version++
	w.services[name] = &s
}

func TestStoppedUntilStarted(t *testing.T) {
	everywhere := func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }
	for name, spec := range map[string][]func(*swarm.ServiceSpec){
		"replicated":      nil,
		"never restarted": {noRestart, mayComplete},
		"global":          {everywhere, noRestart},
		"with data":       {volumes("data-{{.Task.Slot}}")},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 3)
			w.create("web", 3, spec...)
			w.run(time.Minute)
			before, tasks := w.live("web"), w.ids

			w.setStopped("web", "true")
			for host := 1; host <= 3; host++ {
				w.down(host)
				w.run(time.Minute)
				w.newLeader()
				w.back(host, true)
				if w.run(time.Minute); w.live("web") != "" || w.ids != tasks || len(w.tasks) != tasks {
					t.Fatalf("after a reboot of host %d\n%s", host, w)
				}
			}

			w.setStopped("web", "")
			if w.run(time.Minute); w.running("web") != 3 || name == "with data" && w.live("web") != before {
				t.Fatalf("started, it has %s; it had %s\n%s", w.live("web"), before, w)
			}
		})
	}
}

func TestStartRepeatsOnlyWhatHasNotCompleted(t *testing.T) {
	for name, spec := range map[string][]func(*swarm.ServiceSpec){"job": {job(1, 1), noRestart}, "one-shot": {noRestart, mayComplete}} {
		for fails, want := range map[bool]int{false: 1, true: 2} {
			w := newSim(t, 1)
			w.exits, w.breaks = always, func(t *object.Task) bool { return fails && running(t) }
			w.create("migrate", 1, spec...)

			for _, stopped := range []string{"", "true", ""} {
				w.setStopped("migrate", stopped)
				w.run(time.Minute)
			}
			if w.ids != want {
				t.Errorf("%s, failing %v: %d runs, want %d\n%s", name, fails, w.ids, want, w)
			}
		}
	}
}

func TestStopDuringAnUpdate(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 3, overlapping)
	w.run(time.Minute)
	w.update("web", image("v2"))
	w.plan()

	w.setStopped("web", "true")
	if w.run(time.Minute); w.live("web") != "" || w.services["web"].Update != nil {
		t.Fatalf("stopped\n%s", w)
	}

	w.setStopped("web", "")
	w.run(time.Minute)
	for _, task := range w.tasks {
		if w.running("web") != 3 || live(task) && task.Spec.ContainerSpec.Image != "v2" {
			t.Fatalf("started\n%s", w)
		}
	}
}
