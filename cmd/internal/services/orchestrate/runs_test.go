package orchestrate

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// jobSim has the job "dump", which is due every minute. It fails the test if two runs overlap.
type jobSim struct {
	*sim
	started map[string]bool // IDs of tasks
}

func newJobSim(t *testing.T, nodes int, changes ...func(*swarm.ServiceSpec)) *jobSim {
	w := &jobSim{newSim(t, nodes), map[string]bool{}}
	w.create("dump", 0, append([]func(*swarm.ServiceSpec){job(1, 1), policy(swarm.RestartPolicy{Condition: "none"}), func(s *swarm.ServiceSpec) {
		s.Labels = map[string]string{api.LabelSchedule: "* * * * *"}
	}}, changes...)...)

	w.check = func() {
		runs := map[uint64]bool{}
		for id, st := range w.hosts {
			if task := w.tasks[id]; task != nil && task.Iteration != nil && st.State == swarm.TaskStateRunning && !task.Lost {
				w.started[id], runs[task.Iteration.Index] = true, true
			}
		}
		if len(runs) > 1 {
			t.Fatalf("runs overlap\n%s", w)
		}
	}
	return w
}

// want checks how many containers have run, and a part of the last run's error.
func (w *jobSim) want(started int, failure string) {
	w.Helper()
	got := ""
	if last := w.services["dump"].Runs.Last; last != nil {
		got = last.Error
	}
	if len(w.started) != started || !strings.Contains(got, failure) || failure == "" && got != "" {
		w.Fatalf("%d have started, and the last error is %q; want %d and %q\n%s", len(w.started), got, started, failure, w)
	}
}

func TestScheduledJob(t *testing.T) {
	w := newJobSim(t, 2)
	w.run(30 * time.Second)
	w.update("dump", image("v2"))
	w.run(29 * time.Second)
	if w.ids > 0 {
		t.Fatalf("it runs before its time\n%s", w)
	}

	w.run(20*time.Minute - 30*time.Second)
	w.want(20, "")
	if len(w.tasks) != object.DefaultHistory {
		t.Errorf("%d tasks are kept\n%s", len(w.tasks), w)
	}

	w.now = w.now.Add(time.Hour)
	w.newLeader()
	w.run(20 * time.Second)
	w.want(21, "")

	w.services["dump"].Runs.Triggered = true
	w.run(9 * time.Second)
	w.want(22, "")
}

func TestRunOutlastsUpdates(t *testing.T) {
	w := newJobSim(t, 2)
	w.hangs = always
	w.run(70 * time.Second)
	w.update("dump", image("v2"))
	w.update("dump", constrained("node.id==n2"))
	w.run(5 * time.Minute)
	wantLive(t, w.sim, "dump", "0:n1:v1:running")

	w.hangs = never
	w.run(30 * time.Second)
	w.want(2, "")
}

func TestRunOnAHostThatIsCutOff(t *testing.T) {
	for _, condition := range []swarm.RestartPolicyCondition{"none", "on-failure"} {
		for _, removed := range []bool{false, true} {
			w := newJobSim(t, 2, policy(swarm.RestartPolicy{Condition: condition}))
			w.hangs = func(t *object.Task) bool { return t.Node == "n1" }
			w.run(70 * time.Second)
			w.down(1)
			w.update("dump", image("v2"))
			w.run(3 * time.Minute)
			w.now = w.now.Add(2 * orphanAfter)
			w.run(time.Minute)
			w.want(1, "")

			if w.hangs = never; removed {
				w.nodes = w.nodes[1:]
			} else {
				w.back(1, false)
			}
			w.run(40 * time.Second)
			w.want(2, "")
		}
	}
}

func TestFailedRun(t *testing.T) {
	w := newJobSim(t, 1)
	w.breaks = running
	w.run(90 * time.Second)
	w.want(1, "failed")

	w.breaks, w.hangs = never, always
	w.run(time.Minute)
	w.want(2, "failed")

	w.hangs = never
	w.run(5 * time.Second)
	w.want(2, "")
}

// Attempts without a limit end when the next run is due.
func TestRunIsRetried(t *testing.T) {
	w := newJobSim(t, 1, policy(swarm.RestartPolicy{Condition: "on-failure", Delay: new(35 * time.Second)}))
	w.breaks = running
	w.run(130 * time.Second)
	w.want(3, "failed")
	if n := iteration(w.services["dump"]); n != 2 {
		t.Errorf("run %d\n%s", n, w)
	}
}

func TestJobWaitsForItsVolume(t *testing.T) {
	w := newJobSim(t, 2, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "dumps", Target: "/dumps"}}
	})
	w.run(90 * time.Second)
	w.down(1)
	w.run(10 * time.Minute)
	w.want(1, "volume dumps is on host1, which is down")

	w.back(1, true)
	w.run(25 * time.Second)
	w.want(2, "")
}

func TestUpdateMendsARunThatWaits(t *testing.T) {
	w := newJobSim(t, 1, constrained("node.id==none"))
	w.run(70 * time.Second)
	w.update("dump", constrained())
	w.run(20 * time.Second)
	w.want(1, "")
}

func TestJobScaledToZero(t *testing.T) {
	w := newJobSim(t, 1)
	w.hangs = always
	w.run(70 * time.Second)
	w.update("dump", job(1, 0))
	w.run(5 * time.Minute)
	w.want(1, "scaled to 0")

	w.hangs = never
	w.update("dump", job(1, 1))
	w.run(40 * time.Second)
	w.want(1, "scaled to 0")
	w.run(30 * time.Second)
	w.want(2, "")
}

func TestScheduledGlobalJob(t *testing.T) {
	w := newJobSim(t, 3, func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}} })
	w.down(3)
	w.run(90 * time.Second)
	w.back(3, true)
	w.run(20 * time.Second)
	w.want(2, "")
	w.run(30 * time.Second)
	w.want(5, "")
}

func TestConcurrencyWithoutRestarts(t *testing.T) {
	w := newSim(t, 1)
	w.create("sum", 0, job(1, 3), policy(swarm.RestartPolicy{Condition: "none"}))
	w.run(4 * time.Second)
	wantLive(t, w, "sum", "0:n1:v1:running")
}

func TestUpdateOfAPeriodicService(t *testing.T) {
	w := newSim(t, 1)
	w.exits = always
	w.create("dump", 1, policy(swarm.RestartPolicy{Condition: "any", Delay: new(24 * time.Hour)}))
	w.run(time.Minute)
	w.update("dump", image("v2"))
	w.run(time.Minute)
	if u := w.services["dump"].Update; u == nil || u.State != swarm.UpdateStateCompleted {
		t.Errorf("update: %+v\n%s", u, w)
	}
}

func TestMissedTimeIsSkipped(t *testing.T) {
	w := newJobSim(t, 1, func(s *swarm.ServiceSpec) { s.Labels[api.LabelMissedFires] = api.MissedFiresSkip })
	w.run(90 * time.Second)
	w.now = w.now.Add(time.Hour)
	w.newLeader()
	w.run(20 * time.Second)
	w.want(1, "")
	w.run(time.Minute)
	w.want(2, "")
}

func TestTimeDuringARunIsSkipped(t *testing.T) {
	for concurrency, want := range map[string]bool{api.ConcurrencyForbid: true, "queue": false} {
		s := &object.Service{}
		s.Spec.Labels = map[string]string{api.LabelConcurrency: concurrency}
		s.Runs.Last = &api.JobRun{Ended: s.Runs.Timer.Next.Add(time.Second)}
		if got := dropsTime(time.Time{}, s); got != want {
			t.Errorf("%s: dropped is %t", concurrency, got)
		}
	}
}
