package agent

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// startRecovery starts a replica whose health check allows it 3 seconds, and has that check fail.
func startRecovery(t *testing.T, failures int) *rig {
	t.Helper()
	task := taskWithData(false)
	task.Failures = map[string]int{"host1": failures}
	task.Spec.ContainerSpec.Healthcheck = &container.HealthConfig{Test: []string{"CMD", "ready"}, Interval: time.Second, Retries: 3}

	r := newRig(t)
	r.put(object.KeyTask+"t", task)
	r.is(swarm.TaskStateStarting, "create "+it, "start "+it)
	r.reportHealth(container.Unhealthy)
	return r
}

func (h *host) reportHealth(status container.HealthStatus) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.containers[it].State.Health = &container.Health{Status: status}
	h.report(h.containers[it])
}

func TestRecoveryGetsMoreTimeAtEachAttempt(t *testing.T) {
	for failures, extra := range map[int]time.Duration{0: 0, 1: 3 * time.Second, 5: 93 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			r := startRecovery(t, failures)
			if extra > 0 {
				r.pass(extra - time.Second)
				r.is(swarm.TaskStateStarting)
				r.pass(time.Second)
			}
			if st := r.is(swarm.TaskStateFailed, "withdraw "+it, "stop "+it); !strings.Contains(st.Err, "start_period") {
				t.Errorf("the error is %q", st.Err)
			}
		})
	}
}

func TestRecoveredReplicaGetsNoMoreTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRecovery(t, 5)
		r.pass(time.Minute)
		r.reportHealth(container.Healthy)
		r.is(swarm.TaskStateRunning, "serve "+it)

		r.reportHealth(container.Unhealthy)
		r.is(swarm.TaskStateFailed, "withdraw "+it, "stop "+it)
	})
}
