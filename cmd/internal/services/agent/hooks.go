package agent

import (
	"context"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// runPostStart runs a task's post_start hooks once for each start of its container, and reports whether there was work. A daemon that
// finds the task still starting runs them again, because they may have been cut short.
func (r *runner) runPostStart(ctx context.Context, t *object.Task, o observed) (hasRun bool) {
	isAdopted := r.startedAt.IsZero() && r.reported.State == swarm.TaskStateRunning
	isDue := o.alive() && t.Wanted() && !t.Ended() && r.why == "" && !isAdopted && !o.started.Equal(r.hookedStart)
	if !isDue || t.Options.Run == nil || len(t.Options.Run.PostStart) == 0 {
		return false
	}

	r.hookedStart = o.started
	limited, cancel := context.WithTimeout(ctx, slowStart)
	defer cancel()
	failure := r.runHooks(limited, "post_start", t.Options.Run.PostStart)

	// If the container has exited meanwhile, that is the cause, and its own exit code says more.
	if now, err := r.observe(ctx); err == nil && now.alive() && ctx.Err() == nil && failure != "" {
		r.why = failure
	}
	return true
}

// runPreStop runs a task's pre_stop hooks. Unlike in compose, one that fails or hangs does not prevent the stop, which nobody may be
// there to repeat.
func (r *runner) runPreStop(ctx context.Context, t *object.Task) {
	if t.Options.Run == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, t.Grace())
	defer cancel()
	r.runHooks(ctx, "pre_stop", t.Options.Run.PreStop)
}

// runHooks runs hooks in turn, and says why one has failed. Its output may hold secrets, and is kept for the container's log.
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
