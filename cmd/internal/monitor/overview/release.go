package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// readReleases returns each stack's last release.
func (o *Overview) readReleases(ctx context.Context) (map[string]api.Release, error) {
	if o.cfg.Stacks == nil {
		return nil, nil
	}
	stacks, err := o.cfg.Stacks(ctx)

	last := map[string]api.Release{}
	for _, s := range stacks {
		if n := len(s.Releases); n > 0 {
			last[s.Name] = s.Releases[n-1]
		}
	}
	return last, err
}

// findReleaseFaults notes the deploys that have not arrived, of which a client that left early knows nothing. What they have
// broken has its own findings.
func findReleaseFaults(v View, add func(api.Finding)) {
	for _, stack := range slices.Sorted(maps.Keys(v.Releases)) {
		r := v.Releases[stack]
		what := map[api.ReleaseState]string{api.ReleaseFailed: "has failed", api.ReleaseRolledBack: "was rolled back"}[r.State]
		if what == "" {
			continue
		}

		add(problem.ReleaseFailed.New(stack, api.Finding{
			Since: r.Time, Stack: stack,
			Cause: fmt.Sprintf("Release %d of stack %s, its last, %s%s", r.Number, stack, what, because(untrusted.Clip(r.Error, maxWhy))),
		}))
	}
}
