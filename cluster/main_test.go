package cluster

import (
	"flag"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
)

// bubbleThreads is 1 under `make race`, which passes -cpu 1 for the sake of synctest. 0 changes nothing.
var bubbleThreads int

// TestMain confines that limit to the bubbles. Hosts that run in real time miss their heartbeats if they share one thread,
// or run beside a test that keeps a processor busy: such tests are not parallel.
func TestMain(m *testing.M) {
	flag.Parse()
	if cpu := flag.Lookup("test.cpu").Value; cpu.String() == "1" && cpu.Set("8") == nil {
		bubbleThreads = 1
	}
	os.Exit(m.Run())
}

// bubble is synctest.Test for a test that is not parallel.
func bubble(t *testing.T, test func(*testing.T)) {
	t.Helper()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(bubbleThreads))
	synctest.Test(t, test)
}
