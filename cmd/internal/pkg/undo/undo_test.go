package undo

import (
	"context"
	"fmt"
	"testing"
)

// TestRun takes steps back in reverse, once, and although the client has gone.
func TestRun(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	var done []string
	step := func(name string) func(context.Context) {
		return func(ctx context.Context) { done = append(done, fmt.Sprint(name, ctx.Err())) }
	}
	var s, more Steps
	s.Add(step("a"))
	more.Add(step("b"))
	more.Add(step("c"))
	s.Append(more)

	s.Run(ctx)
	s.Run(ctx)
	if got := fmt.Sprint(done); got != "[c<nil> b<nil> a<nil>]" {
		t.Errorf("taken back: %s", got)
	}
}
