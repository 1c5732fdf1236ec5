package planning

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func nightly(s *api.ReleaseService) {
	job(s)
	s.Spec.Labels[api.LabelSchedule] = "@daily"
}

func TestRollbackRestoresScheduledJob(t *testing.T) {
	s := stackOf(swarm.TaskStateFailed, want("dump", nightly, imageOf("app:2")))
	back, left := withOneShotsStopped(s, releaseOf(want("dump", nightly)))
	if len(back.Services) != 1 || len(left) > 0 || back.Services[0].Spec.Labels[api.LabelStopped] != "" {
		t.Errorf("%+v go back, and %v are left", back.Services, left)
	}

	if st := NewPlan(s, s.RunningRelease(), nil)[0]; st.Action != keep {
		t.Errorf("a deploy would %s a job whose last run has failed", st.Action)
	}
}

func TestRollbackStopsFailedMigration(t *testing.T) {
	app := func(image string) *api.ReleaseSpec {
		return releaseOf(want("migrate", job, imageOf(image)), want("web", imageOf(image), after("migrate", api.ConditionCompleted)))
	}
	wantStopped := func(p Plan) {
		t.Helper()
		if st := p.Step("migrate"); st == nil || st.Spec.TaskTemplate.ContainerSpec.Image != "app:1" || st.Spec.Labels[api.LabelStopped] != "true" {
			t.Fatalf("the rollback is %+v", p)
		}
	}

	s := stackOf(swarm.TaskStateComplete, app("app:1").Services[0])
	s.storeService(app("app:1").Services[1])
	s.addTask("web", swarm.TaskStateRunning)

	p := NewPlan(s, app("app:2"), nil)
	back, r := newRollbackPlan(s, p, s.RunningRelease()), NewRollout(p, s.CountExits())
	r.ProgressOf("migrate").Begun = true
	s.storeService(p[0].ReleaseService)

	s.addTask("migrate", swarm.TaskStateRunning)
	if r.Observe(s, time.Time{}); len(back.Steps(s, r)) > 0 {
		t.Error("a migration is stopped halfway")
	}

	s.addTask("migrate", swarm.TaskStateFailed)
	r.Observe(s, time.Time{})
	undo := back.Steps(s, r)
	wantStopped(undo)

	earlier, _ := withOneShotsStopped(s, app("app:1")) // as stack rollback does
	wantStopped(NewPlan(s, earlier, nil))

	s.storeService(undo[0].ReleaseService)
	if count := s.ReplicaCounts["migrate"]; !count.HasAllReplicas() || count.Stopped {
		t.Errorf("it still lacks something: %+v", count)
	}
	if st := NewPlan(s, app("app:1"), nil)[0]; st.Action != update {
		t.Errorf("the next deploy would %s it", st.Action)
	}
}

func TestRollbackLeavesAMigrationOnASilentHost(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("migrate", job, imageOf("app:2")))
	s.ReplicaCounts["migrate"] = api.ReplicaCount{Wanted: 1, Stopped: true, StopUnconfirmed: true}

	earlier, _ := withOneShotsStopped(s, releaseOf(want("migrate", job, imageOf("app:1"))))
	if len(earlier.Services) > 0 {
		t.Errorf("the migration would be stopped halfway, by %+v", earlier.Services)
	}
}

func TestRollbackStartsAStoppedServiceWithARoute(t *testing.T) {
	docs := want("docs", noRestart)
	docs.Spec.Labels[api.LabelRoutes] = "http://docs.test:80"
	state := stackOf(swarm.TaskStateShutdown, asStopped(docs))

	if toApply, _ := withOneShotsStopped(state, releaseOf(docs)); len(toApply.Services) != 1 || toApply.Services[0].Spec.Labels[api.LabelStopped] != "" {
		t.Errorf("the rollback applies %+v", toApply.Services)
	}
}

func TestRollbackStartsAStoppedServiceThatHasNeverCompleted(t *testing.T) {
	for ended, staysStopped := range map[swarm.TaskState]bool{swarm.TaskStateShutdown: false, swarm.TaskStateComplete: true} {
		state := stackOf(ended, asStopped(want("worker", noRestart, imageOf("app:2"))))

		_, notRun := withOneShotsStopped(state, releaseOf(want("worker", noRestart)))
		if (len(notRun) > 0) != staysStopped {
			t.Errorf("its task is %s, and the rollback does not run %v", ended, notRun)
		}
	}
}
