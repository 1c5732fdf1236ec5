package deploy

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestInterruptOffersToRollBackOnlyItsOwnRelease(t *testing.T) {
	two := []api.Release{{Number: 1}, {Number: 2}}
	for name, tt := range map[string]struct {
		before  []api.Release
		release int
		want    bool
	}{
		"new release":     {two, 3, true},
		"unchanged files": {two, 2, false},
		"first deploy":    {nil, 1, false},
	} {
		stack := stackOf()
		stack.Releases = tt.before
		if got := describeInterrupt(stack, &api.StackRollout{Release: tt.release}); strings.Contains(got, "stack rollback shop") != tt.want {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestNoAdviceToDowngrade(t *testing.T) {
	kept := []string{"shop_db"}
	for _, text := range []string{
		describeInterrupt(&stackState{}, &api.StackRollout{Release: 2, Upgraded: kept}),
		RolloutError("shop", &api.StackRollout{State: api.ReleaseFailed, UndoError: "web has failed", Kept: kept}).Error(),
	} {
		if strings.Contains(text, "stack rollback") {
			t.Errorf("the advice is %q", text)
		}
	}
}
