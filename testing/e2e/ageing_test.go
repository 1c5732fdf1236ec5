package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

var jobRuns = flag.Int("jobs", 5000, "how many runs TestManyJobs makes")

// newJob returns a function that runs a scheduled job once on a host.
func newJob(h *lab.Host) (run func()) {
	h.MustMinictl("network", "create", "-d", "overlay", "shop")
	h.MustMinictl("service", "create", "--name", "job", "--schedule", "0 0 29 2 *", "--network", "shop",
		"--constraint", "node.hostname=="+h.Name(), "busybox", "date")
	return func() { h.MustMinictl("service", "trigger", "job") }
}

func TestFlushesOfAJob(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := three(t, lab.New(t))[0]
	run := newJob(h)
	for range 6 { // from then on, each run also removes an old one
		run()
	}

	const runs = 3
	// On a busy machine a run lasts long enough for its progress to be written too.
	budget(t, "flushes for a run of a job", 50, func() int {
		byFile, total := map[string]int{}, 0
		for _, file := range h.Syscalls(func() {
			for range runs {
				run()
				<-time.After(3 * time.Second) // some writes are put off for a moment, and would be shared with the next run's
			}
		}).Fsyncs {
			if strings.HasPrefix(file, lab.DataRoot) {
				byFile[filepath.Base(file)]++
				total++
			}
		}
		t.Logf("in %d runs: %v", runs, byFile)
		return total / runs
	})
}

// TestManyJobs compares the least that the daemon holds in the second fifth of the runs with the least in the last. The least leaves
// out garbage that is yet to be collected.
func TestManyJobs(t *testing.T) {
	tier.Soak(t)
	l := lab.New(t)
	l.UseDisks()
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	run := newJob(h)

	samples := map[string][]int{}
	for range *jobRuns {
		run()
		for what, amount := range holdings(t, h) {
			samples[what] = append(samples[what], amount)
		}
	}

	fifth := *jobRuns / 5
	for what, allowed := range map[string]int{"KiB of memory": 3 << 10, "descriptors": 2, "KiB on disk": 4 << 10, "inodes": 20} {
		early, late := slices.Min(samples[what][fifth:2*fifth]), slices.Min(samples[what][4*fifth:])
		t.Logf("%s: %d, then %d", what, early, late)
		if late > early+allowed {
			t.Errorf("%s have grown by more than %d", what, allowed)
		}
	}
}

func holdings(t *testing.T, h *lab.Host) map[string]int {
	t.Helper()
	process := "/proc/" + itoa(h.Running().Pid())
	status, statusErr := os.ReadFile(process + "/status")
	descriptors, listErr := os.ReadDir(process + "/fd")

	var memory int
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	_, scanErr := fmt.Sscan(rest, &memory)
	if err := errors.Join(statusErr, listErr, scanErr); err != nil {
		t.Fatal(err)
	}

	disk := diskspace.At(h.Path(lab.DataRoot)).Usage()
	return map[string]int{"KiB of memory": memory, "descriptors": len(descriptors), "KiB on disk": int(disk.UsedBytes >> 10), "inodes": int(disk.UsedInodes)}
}
