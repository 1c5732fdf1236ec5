package agent

import (
	"context"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// runPostStart runs a task's post_start hooks once per start of its container, and reports whether it ran them. A
// restarted daemon runs them again if the task is still starting, because they may have been interrupted.
func (r *runner) runPostStart(ctx context.Context, t *object.Task, o observed) (hasRun bool) {
	// An adopted container was already reported as running by an earlier daemon, so its hooks have finished.
	isAdopted := r.startedAt.IsZero() && r.reported.State == swarm.TaskStateRunning
	keepsRunning := o.alive() && t.Wanted() && !t.Ended() && !r.fault.exists()
	// r.hookedStart is the container's start time for which the hooks have last run.
	isDue := keepsRunning && !isAdopted && !o.started.Equal(r.hookedStart)
	if !isDue || t.Options.Run == nil || len(t.Options.Run.PostStart) == 0 {
		return false
	}

	r.hookedStart = o.started
	limited, cancel := context.WithTimeout(ctx, slowStart)
	defer cancel()
	failure := r.runHooks(limited, "post_start", t.Options.Run.PostStart)

	// A failed hook is a reason to stop the container. If the container has exited meanwhile, the exit made the hook
	// fail, and the container's exit code says more.
	if now, err := r.observe(ctx); err == nil && now.alive() && ctx.Err() == nil && failure != "" {
		r.fault = fault{replica.Aborted, failure}
	}
	return true
}

// runPreStop runs a task's pre_stop hooks. Unlike in compose, a hook that fails or hangs does not prevent the stop,
// because no user may be present to retry.
func (r *runner) runPreStop(ctx context.Context, t *object.Task) {
	if t.Options.Run == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, t.Grace())
	defer cancel()
	r.runHooks(ctx, "pre_stop", t.Options.Run.PreStop)
}

// runHooks runs hooks in order until one fails, and returns the reason or "". The failed hook's output may hold
// secrets, so it is kept for the container's log and left out of the reason.
func (r *runner) runHooks(ctx context.Context, key string, hooks []api.Hook) (failure string) {
	for i, hook := range hooks {
		code, output, err := r.a.cfg.RunHook(ctx, r.container, hook)
		switch {
		case ctx.Err() != nil:
			failure = fmt.Sprintf("%s[%d] did not end in time", key, i)
		case err != nil:
			failure = fmt.Sprintf("%s[%d] could not run: %s", key, i, apierror.Sentence(err))
		case code != 0:
			failure = fmt.Sprintf("%s[%d] exited with code %d", key, i, code)
		default:
			continue
		}
		r.epilogue = append(r.epilogue, strings.TrimSpace("minictl: "+failure+"\n"+output))
		return failure
	}
	return ""
}
