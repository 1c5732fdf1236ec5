// Package undo rolls back the completed steps of an operation when a later step fails.
package undo

import (
	"context"
	"time"
)

// Timeout limits a rollback or cleanup, which cannot rely on the client's context.
const Timeout = 15 * time.Second

// Steps is a stack of rollback functions. The zero value is ready for use.
type Steps struct{ steps []func(context.Context) }

// Add registers the rollback of the step that has just succeeded.
func (s *Steps) Add(fn func(context.Context)) { s.steps = append(s.steps, fn) }

// Append adds all steps of another list, which must not be used afterwards.
func (s *Steps) Append(other Steps) { s.steps = append(s.steps, other.steps...) }

// Run rolls back all steps in reverse order. Only the values of ctx are used, so it may already be cancelled.
func (s *Steps) Run(ctx context.Context) {
	ctx, cancel := Detach(ctx)
	defer cancel()
	for i := len(s.steps) - 1; i >= 0; i-- {
		s.steps[i](ctx)
	}
	s.steps = nil
}

// Detach returns a context that has the values of ctx, ignores its cancellation, and expires after [Timeout].
func Detach(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), Timeout)
}
