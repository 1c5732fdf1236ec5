package deploy

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func TestPlanIsPrintable(t *testing.T) {
	var out strings.Builder
	d := &deployer{console: console.New(nil, &out, &out)}
	step := api.PlanStep{Action: api.ActionUpdate, Service: "web", Why: []string{"label +a\x1b[2J\nb"}}
	d.showSteps(api.StackPlan{Steps: []api.PlanStep{step}}, []string{"build ./a\x1b]0;title\a"}, nil)

	if got := out.String(); strings.ContainsAny(got, "\x1b\a") || !strings.Contains(got, "label +a b\n") {
		t.Errorf("%q", got)
	}
}
