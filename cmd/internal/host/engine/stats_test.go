package engine

import (
	"errors"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
)

// TestSampled: one sample at once for one-shot, one that knows the second before it otherwise, one a second for a stream.
func TestSampled(t *testing.T) {
	for _, c := range []struct {
		name            string
		stream, oneShot bool
		running         bool
		samples         int
		took            time.Duration
		before          uint64 // the last one's preceding counter
	}{
		{"one-shot", false, true, true, 1, 0, 0},
		{"no stream", false, false, true, 1, time.Second, 1},
		{"stream", true, false, true, 4, 3 * time.Second, 3},
		{"no stream of a stopped one", false, false, false, 1, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				var taken uint64
				var got []mobycontainer.StatsResponse
				gone := errors.New("gone")
				err := sampled(t.Context(), c.stream, c.oneShot, func() (s mobycontainer.StatsResponse, ok bool) {
					taken++
					if c.running {
						s.Read = time.Now()
					}
					s.CPUStats.SystemUsage = taken
					return s, true
				}, func(s mobycontainer.StatsResponse) error {
					if got = append(got, s); len(got) == 4 {
						return gone
					}
					return nil
				})
				if err != nil && !errors.Is(err, gone) {
					t.Error(err)
				}

				if len(got) != c.samples || time.Since(began) != c.took {
					t.Fatalf("%d samples in %v", len(got), time.Since(began))
				}
				if last := got[len(got)-1]; last.PreCPUStats.SystemUsage != c.before {
					t.Errorf("the last one's before is %d, want %d", last.PreCPUStats.SystemUsage, c.before)
				}
			})
		})
	}
}

func TestMachineCounters(t *testing.T) {
	if nanoseconds, cpus := systemCPU(); nanoseconds < uint64(time.Second) || int(cpus) < runtime.NumCPU() {
		t.Errorf("%d ns, %d processors", nanoseconds, cpus)
	}
	if total := MemoryTotal(); total < 64<<20 {
		t.Errorf("%d bytes of memory", total)
	}
	counters := interfaces(os.Getpid())
	if _, hasLoopback := counters["lo"]; counters == nil || hasLoopback {
		t.Errorf("interfaces: %v", counters)
	}
}
