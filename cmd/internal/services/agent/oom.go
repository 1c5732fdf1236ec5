package agent

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// oomPoll is how often running containers are checked for OOM kills. It also limits the writes that those cause.
	oomPoll = 10 * time.Second
	// oomTimesKept bounds object.OOMKills.Times.
	oomTimesKept = 5
	// exitKilled is the exit code after SIGKILL.
	exitKilled = 137
)

// watchOOMKills wakes the runners whose containers have lost a process. The kill of a child process causes no event.
func (a *Agent) watchOOMKills(ctx context.Context) {
	for wait.Sleep(ctx, oomPoll) {
		for _, t := range a.ownTasks() {
			if !t.Ended() && t.Status.Container != "" && a.cfg.Crashes.OOMKills(t.Status.Container) != t.Status.OOM.Count {
				a.wake(t.DockerID())
			}
		}
	}
}

// ownTasks returns the tasks that are assigned to this host.
func (a *Agent) ownTasks() (tasks []*object.Task) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id := range a.runners {
		if t := a.view.Tasks[id]; t != nil {
			tasks = append(tasks, t)
		}
	}
	return tasks
}

// reportOOMKills reports the kills that a running container has survived.
func (r *runner) reportOOMKills(o observed) {
	if !o.alive() || r.reported.State == "" {
		return
	}
	count := r.a.cfg.Crashes.OOMKills(o.id)
	if count == r.reported.OOM.Count || noticedWithin(r.reported.OOM, oomPoll/2) {
		return
	}

	if count > 0 { // a restart resets the count
		r.reported.OOM = withKillNow(r.reported.OOM, r.a.cfg.Crashes.StackLimitReached(o.id))
	}
	r.reported.OOM.Count = count
	r.a.reporter.put(r.id, r.reported)
}

// withFinalKill adds the kill that has ended a container, if one has.
func withFinalKill(kills object.OOMKills, o observed) object.OOMKills {
	// o.oom is also set if the kernel has killed a child process long ago.
	isNew := kills.Count == 0 || o.exit == exitKilled && !o.stopped
	if o.oom && isNew && !noticedWithin(kills, time.Second) {
		return withKillNow(kills, o.stackLimit)
	}
	return kills
}

func withKillNow(kills object.OOMKills, stackLimit int64) object.OOMKills {
	times := append(slices.Clone(kills.Times), time.Now().UTC())
	return object.OOMKills{Count: kills.Count + 1, Times: times[max(0, len(times)-oomTimesKept):], StackLimit: stackLimit}
}

func noticedWithin(kills object.OOMKills, period time.Duration) bool {
	return len(kills.Times) > 0 && time.Since(kills.Times[len(kills.Times)-1]).Abs() < period
}

// defaultOOMScore protects a replica with data: a database is often a host's largest process, and the costliest to lose.
func (a *Agent) defaultOOMScore(t *object.Task) int {
	isJob := t.Iteration != nil
	if len(volumebinding.Writable(t)) > 0 && !isJob {
		return a.cfg.OOMScores.Protected
	}
	return a.cfg.OOMScores.Other
}
