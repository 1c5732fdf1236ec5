package stack

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestWhichOperationEndsAnother(t *testing.T) {
	unfinished := []api.ServiceProgress{{Service: "proxy", Done: true}, {Service: "web"}, {Service: "db"}}
	for _, tc := range []struct {
		active, next api.Verb
		services     []string
		want         bool
	}{
		{api.VerbStart, api.VerbStop, []string{"web"}, true},
		{api.VerbStart, api.VerbStop, []string{"proxy"}, false},
		{api.VerbStart, api.VerbRestart, []string{"web"}, false},
		{api.VerbStop, api.VerbDown, []string{"web", "db"}, true},
		{api.VerbStop, api.VerbStop, []string{"web"}, false},
		{api.VerbStop, api.VerbStart, []string{"web", "db"}, false},
		{api.VerbDown, api.VerbStop, []string{"web", "db"}, false},
		{api.VerbUpdateContent, api.VerbStop, []string{"web"}, false},
		{"", api.VerbStop, []string{"web", "db"}, false},
	} {
		p := &planning.RolloutPlan{}
		for _, name := range tc.services {
			p.Steps = append(p.Steps, planning.Step{Action: api.ActionStop, ReleaseService: want(name)})
		}
		if got := newOperation(tc.next, nil, p).supersedes(&api.StackRollout{Verb: tc.active, Services: unfinished}); got != tc.want {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}
