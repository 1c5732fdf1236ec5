package evacuate

import (
	"fmt"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestOlderCopyBringsNoNewerVolumeAlong(t *testing.T) {
	of := func(name, id, with string) restore {
		return restore{VolumeRestorePlan: api.VolumeRestorePlan{Copy: api.VolumeCopy{Volume: name, ID: id, With: []string{with}}}}
	}
	var got string
	for _, r := range withoutOverlaps([]restore{of("assets", "old", "data"), of("data", "new", "queue"), of("queue", "new", "data")}) {
		got += fmt.Sprint(r.Copy.ID, r.volumes())
	}
	if want := "old[assets]new[data queue]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
