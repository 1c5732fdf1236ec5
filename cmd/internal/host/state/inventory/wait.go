package inventory

import (
	"context"
	"slices"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/host/state"
)

// waiter is a client that waits for an exit or a removal.
type waiter struct {
	condition mobycontainer.WaitCondition
	answer    chan mobycontainer.WaitResponse
}

// Wait returns a channel that receives the exit status once the condition is met. The wait ends with ctx.
func (c *Container) Wait(ctx context.Context, condition mobycontainer.WaitCondition) <-chan mobycontainer.WaitResponse {
	answer := make(chan mobycontainer.WaitResponse, 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if condition == mobycontainer.WaitConditionNotRunning && !c.status.Active() && c.gone == nil {
		answer <- exitAnswer(&c.status)
		return answer
	}
	c.waits = append(c.waits, waiter{condition, answer})
	if c.removed {
		c.answerWaits(true)
	}
	context.AfterFunc(ctx, func() { // abandoned waits would pile up on a long-running container
		c.mu.Lock()
		defer c.mu.Unlock()
		c.waits = slices.DeleteFunc(c.waits, func(w waiter) bool { return w.answer == answer })
	})
	return answer
}

func exitAnswer(s *state.Status) mobycontainer.WaitResponse {
	r := mobycontainer.WaitResponse{StatusCode: int64(s.ExitCode)}
	if s.Error != "" {
		r.Error = &mobycontainer.WaitExitError{Message: s.Error}
	}
	return r
}

// answerWaits answers the clients that wait for an exit, or all of them once the container is removed. c.mu must be held.
func (c *Container) answerWaits(removed bool) {
	c.waits = slices.DeleteFunc(c.waits, func(w waiter) bool {
		if !removed && w.condition == mobycontainer.WaitConditionRemoved {
			return false
		}
		answer := exitAnswer(&c.status)
		if removed {
			answer.Error = nil // docker's client would report the removal as failed
		}
		w.answer <- answer
		return true
	})
}

// RemovalFailed tells all waiting clients why the container stays, as docker does.
func (c *Container) RemovalFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, w := range c.waits {
		w.answer <- mobycontainer.WaitResponse{StatusCode: int64(c.status.ExitCode), Error: &mobycontainer.WaitExitError{Message: err.Error()}}
	}
	c.waits = nil
}

// WaitGone waits until the current run has ended and is cleaned up. It reports false if limit fires first.
func (c *Container) WaitGone(ctx context.Context, limit <-chan time.Time) (bool, error) {
	gone := c.Gone()
	if gone == nil {
		return true, nil
	}
	select {
	case <-gone:
		return true, nil
	case <-limit:
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}
