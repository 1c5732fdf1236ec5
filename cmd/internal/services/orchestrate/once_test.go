package orchestrate

import (
	"fmt"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
)

// A migration runs once for each change of its template, and for nothing else.
func TestRunsOncePerChange(t *testing.T) {
	onFailure := policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure})
	rollsBack := updating(swarm.UpdateConfig{FailureAction: swarm.UpdateFailureActionRollback})

	for name, c := range map[string]struct {
		spec  []func(*swarm.ServiceSpec)
		fails bool
		ends  swarm.UpdateState
	}{
		"none":        {spec: []func(*swarm.ServiceSpec){noRestart, rollsBack}, ends: swarm.UpdateStateCompleted},
		"on-failure":  {spec: []func(*swarm.ServiceSpec){onFailure, overlapping}, ends: swarm.UpdateStateCompleted},
		"with data":   {spec: []func(*swarm.ServiceSpec){noRestart, volumes("data")}, ends: swarm.UpdateStateCompleted},
		"failing":     {spec: []func(*swarm.ServiceSpec){noRestart}, fails: true, ends: swarm.UpdateStatePaused},
		"job":         {spec: []func(*swarm.ServiceSpec){job(1, 1), noRestart}},
		"failing job": {spec: []func(*swarm.ServiceSpec){job(1, 1), noRestart}, fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 2)
			w.exits, w.breaks = always, func(t *object.Task) bool { return c.fails && running(t) }
			runs := func(when string, want int) {
				t.Helper()
				if w.run(time.Minute); w.ids != want || w.live("web") != "" || underway(w.services["web"]) {
					t.Fatalf("%s: %d runs, want %d\n%s", when, w.ids, want, w)
				}
			}

			w.create("web", 1, append(c.spec, mayComplete)...)
			for i, change := range []func(*swarm.ServiceSpec){image("v2"), force, image("v1")} {
				runs("after a change", i+1)

				w.newLeader()
				for host := 1; host <= 2; host++ {
					w.down(host)
					runs("while a host is down", i+1)
					w.back(host, true)
					runs("after a reboot", i+1)
				}

				w.update("web", change)
				runs("after an update", i+2)
				if u := w.services["web"].Update; c.ends != "" && (u == nil || u.State != c.ends) {
					t.Fatalf("the update is %+v, want %s\n%s", u, c.ends, w)
				}
			}
		})
	}
}

// With start-first, a successor may be done before it was ever seen to run.
func TestSuccessorFinishesAtOnce(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 1, noRestart, mayComplete, overlapping)
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.plan()

	done := *w.sorted()[1]
	done.Status = objecttest.WithEnd(object.Status{Node: done.Node, State: swarm.TaskStateComplete, Time: w.now})
	w.tasks[done.ID], w.hosts[done.ID] = &done, done.Status
	w.run(time.Minute)

	wantUpdate(t, w, swarm.UpdateStateCompleted, "update completed")
	if w.ids != 2 || w.live("web") != "" {
		t.Errorf("%d runs\n%s", w.ids, w)
	}
}

func mayComplete(s *swarm.ServiceSpec) {
	s.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelMayComplete: "true"}
}

// Any other service is meant to keep running, whatever its restart condition.
func TestExitWithZeroFailsAnUpdate(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 1, noRestart)
	w.run(10 * time.Second)

	w.exits = always
	w.update("web", image("v2"))
	w.run(time.Minute)
	if !paused(w.services["web"]) {
		t.Errorf("the update is %+v\n%s", w.services["web"].Update, w)
	}
}

func TestUpdateReplacesAReplicaOnADeadHost(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 1, noRestart)
	w.run(10 * time.Second)
	w.down(1)
	if w.run(time.Minute); w.ids != 1 {
		t.Fatalf("it was restarted\n%s", w)
	}

	w.update("web", image("v2"))
	if w.run(time.Minute); w.ids != 2 || !running(w.sorted()[1]) {
		t.Fatalf("the update has not replaced it\n%s", w)
	}

	w.back(1, false)
	if w.run(time.Minute); head(w, "web") != w.sorted()[1] || w.ids != 2 {
		t.Errorf("after its host has returned\n%s", w)
	}
}

// withSecret gives a service a version of its secret, as `secret update` does.
func withSecret(id string) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) {
		*s = api.CloneSpec(*s)
		s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "key", SecretID: id}}
	}
}

func TestNewSecretRunsNoOneShot(t *testing.T) {
	w := newSim(t, 1)
	w.exits = always
	w.create("seed", 1, noRestart, mayComplete, withSecret("old"))
	w.run(time.Minute)

	w.update("seed", withSecret("new"))
	if w.run(time.Minute); w.ids != 1 || underway(w.services["seed"]) {
		t.Errorf("%d runs\n%s", w.ids, w)
	}
}

func TestNewSecretStartsNoStoppedReplica(t *testing.T) {
	w := deployed(t, withSecret("old"))
	w.report("t001", stoppedByUser)
	w.run(time.Minute)

	w.update("web", withSecret("new"))
	w.run(time.Minute)
	wantLive(t, w, "web", "")

	w.report("t001", func(st *status) { st.StartRequested = w.services["web"].Version })
	w.run(time.Minute)
	if started := head(w, "web"); started.ID == "t001" || started.Spec.ContainerSpec.Secrets[0].SecretID != "new" {
		t.Errorf("the start keeps the old secret\n%s", w)
	}
}

// Only its completed task shows that a service without dependents is a one-shot, which compose start must not run.
func TestFailedDeploysDoNotEraseThatAOneShotHasFinished(t *testing.T) {
	w := newSim(t, 2)
	w.create("seed", 1, noRestart, mayComplete)
	w.exits = always
	w.run(10 * time.Second)
	countFinished := func() (count int) {
		for _, task := range w.tasks {
			if task.Finished() {
				count++
			}
		}
		return count
	}

	w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain
	w.run(time.Minute)
	if len(w.tasks) != 1 || countFinished() != 1 {
		t.Fatalf("a drain has run the service again: it has %d tasks", len(w.tasks))
	}

	w.breaks = running
	for version := range 2 * object.DefaultHistory {
		w.update("seed", image(fmt.Sprint("broken", version)))
		w.run(time.Minute)
	}
	if countFinished() != 1 || len(w.tasks) != object.DefaultHistory+1 {
		t.Errorf("%d of the %d tasks have finished", countFinished(), len(w.tasks))
	}
}
