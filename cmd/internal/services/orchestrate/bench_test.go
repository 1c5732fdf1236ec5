package orchestrate

import (
	"fmt"
	"testing"
	"time"
)

// One decision with 50 services and 500 tasks, of which one has changed.
func BenchmarkPlan(b *testing.B) {
	w := newSim(b, 5)
	for i := range 50 {
		w.create(fmt.Sprint("s", i), 10, options(`{"Config": {"ExposedPorts": {"80/tcp": {}}}, "HostConfig": {"ShmSize": 1048576}}`))
	}
	w.run(10 * time.Second)
	w.update("s7", scale(11))
	s := w.state()
	for b.Loop() {
		if c := Plan(s); len(c.Tasks) != 1 {
			b.Fatalf("wants %d tasks", len(c.Tasks))
		}
	}
}
