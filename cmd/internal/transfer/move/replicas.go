package move

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

const (
	// patience is how long replicas get to start, and to stop beyond their grace periods.
	patience = time.Minute
	// downtimePoll is the interval of checks that replicas wait for.
	downtimePoll = 10 * time.Millisecond
)

// user is a container that has a volume.
type user struct {
	Name    string `json:"name"`
	Service string `json:"service,omitempty"` // empty unless it is a task's
	Running bool   `json:"running,omitempty"`
}

func (m *Mover) users(ctx context.Context, volumes ...string) (users []user, err error) {
	f := api.Filters{"volume": {}}
	for _, name := range volumes {
		f["volume"][name] = true
	}

	all, err := m.cfg.Containers.ContainerList(ctx, api.ListOptions{All: true, Filters: f})
	for _, c := range all {
		u := user{Name: strings.TrimPrefix(c.Names[0], "/")}
		u.Running = c.State == container.StateRunning || c.State == container.StatePaused || c.State == container.StateRestarting
		if object.IsTaskContainer(u.Name, c.Labels) {
			u.Service = c.Labels[object.LabelServiceName]
		}
		users = append(users, u)
	}
	return users, err
}

// stopReplicas returns when nothing has the volumes mounted, or can mount them.
func (s *source) stopReplicas(ctx context.Context) error {
	if len(s.plan.Replicas) > 0 {
		s.say("Stopping %s", list(replicaNames(s.plan.Replicas)))
	}

	s.stopped = time.Now()
	if err := s.hold(ctx); err != nil {
		return err
	}
	failpoint.Reach("move-held")

	limit := 2*s.plan.Grace + patience // one period for connections, and one for the process
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	for name, d := range s.departures {
		if poll(ctx, downtimePoll, func() (bool, error) { return d.Freeze(), nil }) != nil {
			return apierror.Conflict("volume %s is still in use after %s: see minictl ps --filter volume=%[1]s", name, limit)
		}
	}
	return nil
}

// awaitReplicas tells the user how the replicas fare on the target.
func (s *source) awaitReplicas(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for _, r := range s.plan.Replicas {
		var why string
		err := poll(ctx, 5*downtimePoll, func() (runs bool, err error) {
			tasks, err := object.Tasks(ctx, s.cfg.Store, false)
			slices.SortFunc(tasks, object.Older)
			for _, t := range tasks {
				if isTaskOf(t, r) {
					why = cmp.Or(t.Status.Err, t.Waiting, string(t.State()))
					runs = t.Node == s.Node && t.Wanted() && (t.State() == swarm.TaskStateRunning || t.State() == swarm.TaskStateComplete)
				}
			}
			return runs, err
		})

		if err != nil {
			s.say("Warning: %s does not run on %s yet (%s). See minictl service ps %s", r, s.to, why, r.Service)
			continue
		}
		s.say("%s runs on %s, %s after it was told to stop", r, s.to, time.Since(s.stopped).Round(10*time.Millisecond))
	}
}

func isTaskOf(t *object.Task, r object.Replica) bool { return t.Name == r.Service && t.Slot == r.Slot }

// poll calls done until it returns true or an error, or ctx ends.
func poll(ctx context.Context, interval time.Duration, done func() (bool, error)) error {
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}

		if !wait.Sleep(ctx, interval) {
			return ctx.Err()
		}
	}
}
