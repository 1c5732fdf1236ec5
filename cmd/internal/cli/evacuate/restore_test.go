package evacuate

import (
	"errors"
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

func TestErrorOfTheRepositoryTakesOneLineOfThePlan(t *testing.T) {
	for message, want := range map[string]string{
		"h1 is down. If another manager has it too, run there:\n    minictl backup init /nas": "h1 is down",
		"restic has failed. It says: wrong password.\nFatal":                                  "restic has failed. It says: wrong password",
		"lost contact with h1": "lost contact with h1",
	} {
		if got := withoutAdvice(errors.New(message)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
