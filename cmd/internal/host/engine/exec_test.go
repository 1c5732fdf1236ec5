package engine

import (
	"errors"
	"testing"
	"time"

	"github.com/containerd/errdefs"
)

func TestExecError(t *testing.T) {
	const want = `OCI runtime exec failed: exec failed: exec: "x": executable file not found in $PATH`
	for _, text := range []string{want, `exec failed: exec: "x": executable file not found in $PATH`} {
		if err := execError(errors.New(text)); err.Error() != want || !errdefs.IsInvalidArgument(err) {
			t.Errorf("%v", err)
		}
	}
	if err := execError(errors.New("no memory")); err.Error() != "OCI runtime exec failed: no memory" || errdefs.IsInvalidArgument(err) {
		t.Errorf("%v", err)
	}
}

func TestExecIsKeptForAWhile(t *testing.T) {
	x := &execution{}
	later := time.Now().Add(time.Hour)
	if x.endedBefore(later) {
		t.Error("one that runs has ended")
	}
	x.end(0)
	if !x.endedBefore(later) || x.endedBefore(time.Now().Add(-execKept)) {
		t.Error("one that has just ended is not kept, or for ever")
	}
}
