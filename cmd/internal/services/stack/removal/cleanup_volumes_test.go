package removal

import (
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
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
