package engine

import (
	"errors"
	"reflect"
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

func TestParseProc(t *testing.T) {
	ns, cpus := parseProcStat("cpu  10 20 30 40 50 60 70 80 90 100\ncpu0 1 2\ncpu1 1 2\nintr 5\n")
	if ns != 360*1e7 || cpus != 2 {
		t.Errorf("%d ns, %d processors", ns, cpus)
	}
	got := parseNetDev("Inter-|   Receive\n face |bytes\n    lo: 1 1 1 1 0 0 0 0 1 1 1 1 0 0 0 0\n  eth0: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0\nbad: 1\n")
	want := map[string]mobycontainer.NetworkStats{"eth0": {RxBytes: 1, RxPackets: 2, RxErrors: 3, RxDropped: 4, TxBytes: 5, TxPackets: 6, TxErrors: 7, TxDropped: 8}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v", got)
	}
}
