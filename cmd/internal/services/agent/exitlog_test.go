package agent

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

func TestWhichExitsAreUnrequested(t *testing.T) {
	server := object.Task{Desired: swarm.TaskStateRunning, Status: object.Status{State: swarm.TaskStateRunning}}
	oneShot, job, periodic, restarted := server, server, server, server
	periodic.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: new(time.Hour)}
	restarted.Status.State = swarm.TaskStatePreparing
	oneShot.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	job.Iteration = &swarm.Version{}

	for _, c := range []struct {
		name string
		task object.Task
		end  observed
		want bool
	}{
		{"a crash", server, observed{exit: 1}, true},
		{"a server that ends with 0", server, observed{}, true},
		{"a failed job", job, observed{exit: 2}, true},
		{"a stop for bad health", server, observed{stopped: true, fault: fault{cause: replica.Unhealthy}}, true},
		{"a stop or an update", server, observed{exit: 143, stopped: true}, false},
		{"a reboot", server, observed{exit: 255, interrupted: true}, false},
		{"a completed one-shot", oneShot, observed{}, false},
		{"a completed turn", periodic, observed{}, false},
		{"an earlier run's crash", restarted, observed{exit: 1}, false},
		{"a completed job", job, observed{}, false},
	} {
		c.end.id, c.end.state = it, container.StateExited
		if got := isUnrequestedExit(&c.task, c.end); got != c.want {
			t.Errorf("%s: got %v", c.name, got)
		}
	}
}
