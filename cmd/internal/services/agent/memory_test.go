package agent

import "testing"

func TestSmallChangesOfMemoryAreNotReported(t *testing.T) {
	var inUse, reported int64
	a := &Agent{cfg: Config{Memory: func() (int64, int64) { return inUse, 1600 }}}
	for _, step := range []struct{ inUse, want int64 }{{50, 50}, {150, 50}, {151, 151}, {51, 151}, {40, 40}} {
		inUse = step.inUse
		if reported = a.memoryToReport(reported); reported != step.want {
			t.Errorf("with %d in use it reports %d, want %d", inUse, reported, step.want)
		}
	}
}
