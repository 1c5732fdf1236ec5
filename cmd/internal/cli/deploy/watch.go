package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// rolloutPollInterval is how often a deploy asks how its rollout is doing.
	rolloutPollInterval = 50 * time.Millisecond
	// unreachableTimeout is how long it goes without an answer, as during a daemon's restart.
	unreachableTimeout = time.Minute
)

// pollRollout calls until with each state of a rollout, and returns the one for which that reports true.
func (d *deployer) pollRollout(ctx context.Context, stack string, r *api.StackRollout, until func(*api.StackRollout) bool) (*api.StackRollout, error) {
	for answered := time.Now(); !until(r); {
		if !wait.Sleep(ctx, rolloutPollInterval) {
			return nil, ctx.Err()
		}

		attempt, cancel := context.WithTimeout(ctx, unreachableTimeout)
		s, err := d.cluster.Stack(attempt, stack)
		cancel()

		switch {
		case err != nil && time.Since(answered) > unreachableTimeout:
			return nil, fmt.Errorf("%w\nThe cluster goes on with release %d: minictl stack history %s says how that has ended", err, r.Release, stack)
		case err != nil:
			continue
		case s.Rollout == nil:
			return nil, fmt.Errorf("%s was removed meanwhile", stack)
		case s.Rollout.ID != r.ID:
			return nil, fmt.Errorf("another deploy of %s has begun meanwhile: see minictl stack history %[1]s", stack)
		}
		r, answered = s.Rollout, time.Now()
	}
	return r, nil
}

// watchRollout shows a rollout until it has ended, or until its replicas are ready if the command is not to wait. It returns why that has failed.
func (d *deployer) watchRollout(ctx context.Context, stack string, begun *api.StackRollout) (*api.StackRollout, error) {
	p := newProgress(d.console, d.plainProgress)
	r, err := d.pollRollout(ctx, stack, begun, func(r *api.StackRollout) bool {
		p.show(r, time.Now())
		return r.State.Ended() || r.Ready && d.returnWhenReady
	})
	if ctx.Err() != nil {
		fmt.Fprintf(d.console.Err, "Interrupted. The cluster goes on with release %d: repeat the command to watch it, or run minictl stack rollback %s\n",
			begun.Release, stack)
	}
	if err != nil {
		return nil, err
	}
	return r, rolloutError(stack, r)
}

// rolloutError returns the error of a rollout that has not succeeded.
func rolloutError(stack string, r *api.StackRollout) error {
	switch {
	case r.State == api.ReleaseRolledBack:
		return errors.New(r.Error + "\nThe stack was rolled back")
	case r.UndoError != "":
		return fmt.Errorf("%s\nThe rollback has failed too: %s\nThe stack may be partly updated: deploy again, or run minictl stack rollback %s",
			r.Error, r.UndoError, stack)
	case r.State == api.ReleaseFailed:
		return fmt.Errorf("%s\nThe services that were created stay, for minictl service logs. Deploy again, or run minictl stack rm %s", r.Error, stack)
	}
	return nil
}

// hasChanges reports whether a plan does anything.
func hasChanges(p api.StackPlan) bool {
	return slices.ContainsFunc(p.Steps, func(s api.PlanStep) bool { return s.Action != api.ActionKeep })
}
