package deploy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// The client only watches: the rollout goes on without it.

const rolloutPollInterval = 50 * time.Millisecond

// watchRollout displays the progress of a rollout, in which the cluster applies a release. A failed rollout is an error.
func (d *deployer) watchRollout(ctx context.Context, stack *stackState, initial *api.StackRollout) (*api.StackRollout, error) {
	display := newProgress(d.console, d.plainProgress)
	final, err := d.pollRollout(ctx, stack.name, initial, func(rollout *api.StackRollout) bool {
		display.show(rollout, time.Now())
		if d.observer != nil {
			d.observer.Progressed(ctx, rollout)
		}
		return d.hasOutcome(rollout)
	})
	if ctx.Err() != nil {
		fmt.Fprintln(d.console.Err, describeInterrupt(stack, initial))
	}
	if err != nil {
		return nil, err
	}
	err = RolloutError(stack.name, final)
	if err != nil && slices.ContainsFunc(final.Services, hasFailedReplica) {
		err = fmt.Errorf("%w\nTo read the whole output of the failed release:\n  minictl stack logs --release %d %s", err, final.Release, stack.name)
	}
	return final, err
}

// hasOutcome reports whether the command has watched a rollout for long enough.
func (o options) hasOutcome(rollout *api.StackRollout) bool {
	// An attached command stays to show what becomes of the replicas. Any other must not succeed if its release may yet be undone.
	mayReturnEarly := o.returnWhenReady && (o.attached || !rollout.CanRollBack)
	return rollout.State.Ended() || (rollout.Ready && mayReturnEarly)
}

// describeInterrupt says what a user can do about a release's rollout. before is the stack from before the command.
func describeInterrupt(before *stackState, rollout *api.StackRollout) string {
	release := rollout.Release

	// A deploy of unchanged files repeats the current release, so a rollback would undo an earlier deploy.
	isRepeated := slices.ContainsFunc(before.Releases, func(r api.Release) bool { return r.Number == release })
	if isFirst := release == 1; isFirst || isRepeated || len(rollout.Upgraded) > 0 {
		return "Interrupted. The cluster goes on with the deploy: repeat the command to watch it"
	}
	return fmt.Sprintf("Interrupted. The cluster goes on with release %d: repeat the command to watch it, or run minictl stack rollback %s",
		release, before.name)
}

func hasFailedReplica(service api.ServiceProgress) bool {
	return service.Failure != nil && service.Failure.Host != ""
}

// pollRollout polls a rollout's state until isDone returns true, and returns that state.
func (d *deployer) pollRollout(
	ctx context.Context, stackName string, rollout *api.StackRollout, isDone func(*api.StackRollout) bool,
) (*api.StackRollout, error) {
	if isDone(rollout) {
		return rollout, nil
	}
	advice := fmt.Sprintf("The cluster goes on with release %d: minictl stack history %s says how that has ended",
		rollout.Release, stackName)
	read := func(ctx context.Context) (api.Stack, error) { return d.cluster.Stack(ctx, stackName) }
	err := console.Follow(ctx, d.console, rolloutPollInterval, advice, read, func(stack api.Stack) (bool, error) {
		switch {
		case stack.Rollout == nil:
			return false, fmt.Errorf("%s was removed meanwhile", stackName)
		case stack.Rollout.ID != rollout.ID:
			return false, fmt.Errorf("another deploy of %s has begun meanwhile: see minictl stack history %[1]s", stackName)
		}
		rollout = stack.Rollout
		return isDone(rollout), nil
	})
	return rollout, err
}

// RolloutError returns nil unless a rollout has failed. The error says in which state the stack was left.
func RolloutError(stackName string, r *api.StackRollout) error {
	var onData strings.Builder
	for _, warning := range r.DataWarnings {
		onData.WriteString("\nWARNING: " + warning)
	}

	switch {
	case r.State == api.ReleaseRolledBack && len(r.Kept) > 0:
		return fmt.Errorf("%s\nThe stack was rolled back, except for %s%s", r.Error, strings.Join(r.Kept, ", "), &onData)
	case r.State == api.ReleaseRolledBack:
		return errors.New(r.Error + "\nThe stack was rolled back" + onData.String())
	case r.UndoError != "" && len(r.Kept) > 0: // stack rollback would not keep those services
		return fmt.Errorf("%s\nThe rollback has failed too: %s\nThe stack is partly updated: deploy again%s", r.Error, r.UndoError, &onData)
	case r.UndoError != "":
		return fmt.Errorf("%s\nThe rollback has failed too: %s\n"+
			"The stack may be partly updated: deploy again, or run minictl stack rollback %s%s",
			r.Error, r.UndoError, stackName, &onData)
	case r.State == api.ReleaseFailed:
		return fmt.Errorf("%s\nThe services that were created stay, for minictl service logs. Deploy again, or run minictl stack rm %s%s",
			r.Error, stackName, &onData)
	}
	return nil
}
