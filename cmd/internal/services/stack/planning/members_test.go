package planning

import (
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

func member(s *api.ReleaseService) {
	scaled(1)(s)
	s.Spec.Labels[volumebinding.LabelGroup] = "db"
}

func membersWith(image string) []api.ReleaseService {
	return []api.ReleaseService{want("db1", member, imageOf(image)), want("db2", member, imageOf(image))}
}

func TestMembersTakeTurns(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, membersWith("db:1")...), membersWith("db:2")...)
	r.begins("db1")
	r.s.addTask("db1", swarm.TaskStateStarting)
	r.begins("")
	r.s.addTask("db1", swarm.TaskStateRunning)
	r.begins("db2")
}

func TestRollbackWaitsForAMemberThatTheReleaseHasStopped(t *testing.T) {
	for name, test := range map[string]struct {
		before      swarm.TaskState
		wantPending int
	}{
		"it was serving":     {before: swarm.TaskStateRunning, wantPending: 1},
		"it was down before": {before: swarm.TaskStateStarting, wantPending: 0},
	} {
		t.Run(name, func(t *testing.T) {
			good := membersWith("db:1")
			state := stackOf(swarm.TaskStateRunning, good...)
			state.addTask("db1", test.before)
			failed := rehearse(t, state, membersWith("db:2")...)
			failed.begins("db1")

			// The service's own update rolls back before the stack does.
			state.storeService(good[0])
			state.addTask("db1", swarm.TaskStateStarting)

			rollback := NewRollout(RollbackPlan{Restore: good}.Steps(state, failed.Rollout), state.CountExits())
			rollback.Observe(state, failed.now)
			if got := len(rollback.Pending()); got != test.wantPending {
				t.Errorf("the rollback waits for %d services, want %d", got, test.wantPending)
			}
		})
	}
}

func TestOnlyALabelExcusesAMemberThatIsDown(t *testing.T) {
	for group, wantBegun := range map[string]string{"db": "web", "": ""} {
		database := func(s *api.ReleaseService) {
			scaled(1)(s)
			s.Spec.Labels[volumebinding.LabelGroup] = group
			s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: s.Spec.Name, Target: "/data"}}
		}
		databases := []api.ReleaseService{want("db", database, imageOf("postgres")), want("analytics", database, imageOf("postgres"))}
		state := stackOf(swarm.TaskStateRunning, databases...)
		state.addTask("db", swarm.TaskStateStarting)

		rehearse(t, state, append(databases, want("web", after("db", "service_healthy")))...).begins(wantBegun)
	}
}
