package deploy

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestDetachedUpWaitsWhileARollbackIsPossible(t *testing.T) {
	detached := options{returnWhenReady: true}
	for name, c := range map[string]struct {
		options options
		rollout api.StackRollout
		want    bool
	}{
		"a first release":    {detached, api.StackRollout{State: api.ReleaseDeploying, Ready: true}, true},
		"an update":          {detached, api.StackRollout{State: api.ReleaseDeploying, Ready: true, CanRollBack: true}, false},
		"a verified update":  {detached, api.StackRollout{State: api.ReleaseDeployed, Ready: true, CanRollBack: true}, true},
		"an attached update": {options{returnWhenReady: true, attached: true}, api.StackRollout{State: api.ReleaseDeploying, Ready: true, CanRollBack: true}, true},
	} {
		if got := c.options.hasOutcome(&c.rollout); got != c.want {
			t.Errorf("%s: the command returns: %t", name, got)
		}
	}
}
