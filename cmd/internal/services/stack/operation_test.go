package stack

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

func TestDefaultCopiesNeedNoLastCopy(t *testing.T) {
	byDefault := &api.CopySchedule{Default: true}
	for name, c := range map[string]struct {
		status api.VolumeCopyStatus
		want   bool
	}{
		"no copies":                  {api.VolumeCopyStatus{}, false},
		"default copies":             {api.VolumeCopyStatus{Count: 2, DefaultCount: 2, Schedule: byDefault}, false},
		"after their schedule's end": {api.VolumeCopyStatus{Count: 2, DefaultCount: 2}, false},
		"also a copy by hand":        {api.VolumeCopyStatus{Count: 2, DefaultCount: 1, Schedule: byDefault}, true},
		"the user's schedule":        {api.VolumeCopyStatus{Schedule: &api.CopySchedule{}}, true},
	} {
		if got := needsLastCopy(c.status); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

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
