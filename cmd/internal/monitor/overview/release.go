package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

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

// maxReleaseDelay is how long after a release has changed a service its visitors' errors are put down to that release.
const maxReleaseDelay = 5 * time.Minute

// blameReleases names the release after which a route began to fail. Another service that was in trouble before that release, while
// the route still worked, does not explain the failure.
func (v View) blameReleases() {
	for i, f := range v.Findings {
		service := slices.IndexFunc(v.Services, func(s Service) bool { return s.Name == f.Service })
		release, hasRelease := v.Releases[f.Stack]
		if !problem.RouteFailing.Is(f) || service < 0 || !hasRelease || release.State == api.ReleaseRolledBack {
			continue
		}

		changed := v.Services[service].Updated
		if !followsSoon(changed, release.Time) || !followsSoon(f.Since, changed) {
			continue
		}

		v.Findings[i].Cause += fmt.Sprintf(" It fails since release %d.", release.Number)
		isUnrelatedCause := func(cause api.Finding) bool {
			return cause.Key() == f.ExplainedBy && cause.Service != "" && cause.Service != f.Service && cause.Since.Before(release.Time)
		}
		if slices.ContainsFunc(v.Findings, isUnrelatedCause) {
			v.Findings[i].ExplainedBy = ""
		}
	}
}

func followsSoon(later, earlier time.Time) bool {
	return !later.Before(earlier) && later.Sub(earlier) <= maxReleaseDelay
}
