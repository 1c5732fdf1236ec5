package stack

import (
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestOnlyExpiresCreatesAPreview(t *testing.T) {
	s := stacksWithPolicy(t, "shop", api.StackPolicy{Lifetime: time.Hour, Expires: time.Now().Add(-time.Minute)})
	for name, tc := range map[string]struct {
		hasReleases, hasServices bool
		expires                  time.Duration
		isRefused                bool
	}{
		"it runs":                       {hasReleases: true, hasServices: true},
		"it waits for a host":           {isRefused: true},
		"its removal has begun":         {hasServices: true, isRefused: true},
		"stack rm has left its history": {hasReleases: true, isRefused: true},
		"with --expires":                {expires: time.Hour},
	} {
		state := stackOf(swarm.TaskStateRunning)
		if tc.hasServices {
			storeService(state, want("web"))
		}
		d := deploymentOf(state, api.StackDeploy{Spec: releaseOf(want("web")), Expires: tc.expires})
		if tc.hasReleases {
			d.History.AddRelease(api.Release{State: api.ReleaseDeployed}, d.Target.Release)
		}
		if err := s.planPreview(t.Context(), d); errdefs.IsConflict(err) != tc.isRefused || err != nil && !tc.isRefused {
			t.Errorf("%s: %v", name, err)
		}
	}

	if stacks, err := s.StackList(t.Context()); err != nil || len(stacks) != 1 || !stacks[0].Policy.IsPreview() {
		t.Errorf("with a preview that waits for a host, the list is %+v: %v", stacks, err)
	}
}
