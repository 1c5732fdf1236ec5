package overview

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/runtime/wait"
)

func TestHostThatStaysSilentIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay time.Duration
		o := (&cluster{status: hosts("a")}).overview()
		o.cfg.Ask = func(ctx context.Context, _ string, _ Request) (Report, error) {
			wait.Sleep(ctx, delay)
			return Report{}, ctx.Err()
		}

		for _, phase := range []struct {
			name     string
			delay    time.Duration
			reported []bool // at each look
		}{
			{"hangs", time.Hour, []bool{false, false, true, true}},
			{"answers again", 0, []bool{false}},
			{"is slow", 2 * askTimeout, []bool{false, false, false, false, false, false}},
		} {
			delay = phase.delay
			for i, want := range phase.reported {
				wait.Sleep(t.Context(), checkInterval)
				findings := o.Look(t.Context()).Findings
				if got := slices.ContainsFunc(findings, problem.HostNotReporting.Is); got != want {
					t.Errorf("look %d at a host that %s: %+v", i+1, phase.name, findings)
				}
			}
		}
	})
}
