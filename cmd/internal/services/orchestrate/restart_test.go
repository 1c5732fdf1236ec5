package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

func always(*object.Task) bool { return true }
func never(*object.Task) bool  { return false }

func policy(r swarm.RestartPolicy) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.TaskTemplate.RestartPolicy = &r }
}

// countMade returns how many tasks Swarm's clients have seen, if none has left the history.
func (w *sim) countMade() int {
	count := w.ids
	for _, t := range w.tasks {
		count += t.Status.Run
	}
	return count
}

func TestRestartPolicy(t *testing.T) {
	second, minute, three := time.Second, time.Minute, uint64(3)
	for _, c := range []struct {
		name   string
		policy swarm.RestartPolicy
		fails  bool // else it exits with 0
		tasks  int  // made within 10 minutes; 0: without end
	}{
		{"any", swarm.RestartPolicy{Delay: &second}, false, 0},
		{"on-failure, and it fails", swarm.RestartPolicy{Condition: "on-failure", Delay: &second}, true, 0},
		{"on-failure, and it does not", swarm.RestartPolicy{Condition: "on-failure", Delay: &second}, false, 1},
		{"none", swarm.RestartPolicy{Condition: "none"}, true, 1},
		{"three attempts", swarm.RestartPolicy{Delay: &second, MaxAttempts: &three}, true, 4},
		{"three attempts a minute, which it needs longer for", swarm.RestartPolicy{Delay: &minute, MaxAttempts: &three, Window: &minute}, true, 0},
		{"three attempts a minute", swarm.RestartPolicy{Delay: &second, MaxAttempts: &three, Window: &minute}, true, 4},
	} {
		w := newSim(t, 2)
		w.create("web", 1, policy(c.policy))
		if c.fails {
			w.breaks = running
		} else {
			w.exits = always
		}

		w.run(10 * time.Minute)
		if c.tasks == 0 && w.countMade() < 6 || c.tasks != 0 && w.countMade() != c.tasks {
			t.Errorf("%s: %d tasks, want %d\n%s", c.name, w.countMade(), c.tasks, w)
		}

		for _, task := range w.tasks {
			if c.tasks != 0 && task.Desired != swarm.TaskStateShutdown {
				t.Errorf("%s: desired %s", c.name, task.Desired)
			}
		}
	}
}

func TestHistory(t *testing.T) {
	second, seven := time.Second, uint64(7)
	for _, c := range []struct {
		policy swarm.RestartPolicy
		want   int
	}{
		{swarm.RestartPolicy{Delay: &second}, 5},
		{swarm.RestartPolicy{Delay: &second, MaxAttempts: &seven, Window: &second}, 8},
	} {
		w := newSim(t, 1)
		w.create("web", 1, policy(c.policy))
		w.breaks = running
		w.run(5 * time.Minute)
		if len(object.DockerTasks(w.sorted()...)) != c.want {
			t.Errorf("%d tasks are remembered, want %d", len(object.DockerTasks(w.sorted()...)), c.want)
		}
	}
}

// A service that was not to be started again is made anew by an update.
func TestFinishedUpdate(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 2, policy(swarm.RestartPolicy{Condition: "none"}))
	w.exits = always
	w.run(20 * time.Second)
	wantLive(t, w, "web", "")

	w.exits = never
	w.update("web", image("v2"))
	w.run(30 * time.Second)
	wantLive(t, w, "web", "1:n1:v2:running 2:n1:v2:running")
}

// What cannot even be prepared is tried again after each delay, not as fast as it fails.
func TestRejectedAgain(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 1)
	w.breaks = always
	w.run(time.Minute)
	if w.countMade() < 10 || w.countMade() > 14 {
		t.Errorf("%d tasks in a minute, want one in 5 s\n%s", w.countMade(), w)
	}
}

func TestHistoryLimit(t *testing.T) {
	for limit, want := range map[int64]int{0: 1, 1: 1, 2: 2, 9: 9} {
		w := newSim(t, 1)
		w.settings.Spec.Orchestration.TaskHistoryRetentionLimit = &limit
		w.create("web", 1)
		w.breaks = running
		w.run(5 * time.Minute)
		if len(object.DockerTasks(w.sorted()...)) != want {
			t.Errorf("limit %d: %d tasks are remembered, want %d", limit, len(object.DockerTasks(w.sorted()...)), want)
		}
	}
}

// Workers often end themselves after a while, to be restarted.
func TestUpdateDelayOutlastsRestarts(t *testing.T) {
	w := newSim(t, 1)
	w.create("queue", 2, updating(swarm.UpdateConfig{Parallelism: 1, Delay: time.Minute}))
	w.exits = func(task *object.Task) bool { return task.Version > 1 && w.now.Sub(task.Status.Time) >= 30*time.Second }
	w.run(10 * time.Second)
	w.update("queue", image("v2"))
	w.run(4 * time.Minute)
	if u := w.services["queue"].Update; u.State != swarm.UpdateStateCompleted {
		t.Errorf("the update is %s\n%s", u.State, w)
	}
}
