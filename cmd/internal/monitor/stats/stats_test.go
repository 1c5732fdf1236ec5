package stats

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/cmd/internal/edge/wire"
	"github.com/minictl/minictl/cmd/internal/monitor/overview"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

var noon = time.Date(2026, 1, 5, 12, 0, 0, 0, time.UTC)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func anySubject(subject) bool { return true }

// host has a replica of web, and a proxy with the route shop.
type host struct {
	Recorder
	name   string
	kills  int
	served map[time.Duration]uint64 // since the proxy's start
}

func (h *host) read(at time.Time, bytes uint64) {
	counts := wire.Counts{Route: "shop", Requests: map[int]uint64{}, Times: map[int]uint64{}}
	for took, n := range h.served {
		counts.Requests[2] += n
		counts.Times[traffic.BucketOf(took)] += n
	}
	report := overview.Report{
		Containers: []overview.Container{{ID: "c", Task: "web.1." + object.NewID()}},
		Usage:      map[string]overview.Usage{"c": {Memory: bytes}},
	}
	h.Record(at, Reading{Report: report, Routes: []wire.Counts{counts}, OOMKills: func(string) int { return h.kills }})
}

func (h *host) deliver(t *testing.T, a *Archive, of time.Time) {
	t.Helper()
	for at, encoded := range h.minutesSince(minuteOf(of), of.Add(time.Minute)).Frames {
		must(t, a.add(at, map[string][]byte{h.name: attribute(encoded, h.name, anySubject)}))
	}
}

func ask(t testing.TB, a *Archive, since, now time.Time) (map[string]api.StatsMetric, api.Stats) {
	t.Helper()
	p, err := periodOf(api.StatsRequest{Since: since}, now)
	must(t, err)
	result, err := a.query(p, true, anySubject)
	must(t, err)

	metrics := map[string]api.StatsMetric{}
	for _, s := range result.Subjects {
		for name, metric := range s.Metrics {
			metrics[s.Name+" "+name] = metric
		}
	}
	return metrics, result
}

func TestHostsAddUpOnce(t *testing.T) {
	a := NewArchive(t.TempDir())
	fast := &host{name: "a", kills: 3, served: map[time.Duration]uint64{10 * time.Millisecond: 5000}}
	slow := &host{name: "b", served: map[time.Duration]uint64{time.Second: 5000}}
	fast.read(noon, 100)
	slow.read(noon, 10)

	fast.served[10*time.Millisecond] += 90
	slow.served[time.Second] = 10 // its proxy has restarted
	fast.read(noon.Add(30*time.Second), 300)
	slow.read(noon.Add(30*time.Second), 10)
	for _, h := range []*host{fast, slow, fast} {
		h.deliver(t, a, noon)
	}

	metrics, result := ask(t, a, noon, noon.Add(time.Minute))
	for name, want := range map[string]float64{"web Memory": 210, "shop Requests": 100, "shop Median": 0.01, "shop P95": 1} {
		if got := float64(metrics[name].Mean); math.Abs(got/want-1) > 0.095 {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	if metrics["web Memory"].Peak != 310 || len(result.Events) > 0 {
		t.Errorf("got %+v, and kills from before the first reading: %v", metrics["web Memory"], result.Events)
	}
}

func TestRestartLosesNoFigures(t *testing.T) {
	a, file := NewArchive(t.TempDir()), filepath.Join(t.TempDir(), "stats.json")
	served := map[time.Duration]uint64{time.Second: 5000}

	// The first minute has ended, but no manager has fetched it. The restart is in the middle of the second.
	before := &host{name: "a", served: served}
	before.read(noon.Add(50*time.Second), 200)
	served[time.Second] += 30
	before.read(noon.Add(70*time.Second), 100)
	must(t, before.Save(file))

	after := &host{name: "a", served: served}
	must(t, after.Resume(file))
	served[time.Second] += 70
	after.read(noon.Add(100*time.Second), 500)
	after.deliver(t, a, noon)
	after.deliver(t, a, noon.Add(time.Minute))

	metrics, _ := ask(t, a, noon, noon.Add(2*time.Minute))
	got, _ := json.Marshal([][]*float32{metrics["web Memory"].Means, metrics["shop Requests"].Means})
	if want := "[[200,300],[0,100]]"; string(got) != want {
		t.Errorf("memory and requests are %s, want %s", got, want)
	}

	var afterCrash Recorder
	must(t, afterCrash.Resume(file))
	if afterCrash.readings != 0 {
		t.Error("the same figures were taken over twice")
	}
}

func TestPeaksKillsAndGapsSurviveTheThinning(t *testing.T) {
	const spike, outageBegins, outageEnds, end = 47, 120, 180, 2 * 24 * 60
	dir, h := t.TempDir(), &host{name: "a"}
	for i := range end {
		at, bytes := noon.Add(time.Duration(i)*time.Minute), uint64(100)
		if i == spike {
			bytes = 3100
			h.kills++
		}
		if i < outageBegins || i >= outageEnds {
			h.read(at, bytes)
			h.deliver(t, NewArchive(dir), at)
		}
	}

	metrics, result := ask(t, NewArchive(dir), noon, noon.Add(end*time.Minute))
	m := metrics["web Memory"]
	got, _ := json.Marshal([][]*float32{m.Means[:7], m.Peaks[:7]})
	if want := "[[100,200,100,100,null,null,100],[100,3100,100,100,null,null,100]]"; string(got) != want || slices.Contains(m.Means[7:], nil) {
		t.Errorf("got %s, want %s and no further gap", got, want)
	}
	if want := noon.Add(30 * time.Minute); !m.PeakAt.Equal(want) || len(result.Events) != 1 || !result.Events[0].Time.Equal(want) {
		t.Errorf("the peak is at %s, and the events are %v", m.PeakAt, result.Events)
	}
}

func TestTornSlotIsAGap(t *testing.T) {
	a, h := NewArchive(t.TempDir()), &host{name: "a"}
	h.read(noon, 100)
	h.deliver(t, a, noon)
	must(t, a.use(func(r rings) error {
		_, err := r.minutes.file.WriteAt([]byte{0xff}, r.minutes.offset(minuteOf(noon))+headerSize+8)
		return err
	}))
	if metrics, _ := ask(t, a, noon, noon.Add(time.Minute)); len(metrics) > 0 {
		t.Errorf("got %v", metrics)
	}
}

// crowd returns a frame with so many services, and half as many busy routes.
func crowd(services int) frame {
	f := frame{}
	for i := range services {
		f.of(subject{api.StatsService, fmt.Sprint("customer-stack_web", i)}).gauges[memory].observe(float64(i))
		route := f.of(subject{api.StatsRoute, fmt.Sprint("www.example.com/shop", i/2)})
		route.gauges[requests].observe(float64(i))
		for bucket := range 25 {
			route.times[bucket] = 40
		}
	}
	return f
}

func TestWhatFitsIntoASlot(t *testing.T) {
	for services, fits := range map[int]bool{200: true, 2000: false} {
		f, kept := crowd(services), frame{}
		for i := range 50 {
			f.of(subject{api.StatsHost, fmt.Sprint("hostname-", i)})
		}
		encoded := f.encode(minuteSlotSize - headerSize)
		decode(encoded, func(s *sample) { kept.of(s.subject) })

		hasLargest := kept[subject{api.StatsService, fmt.Sprint("customer-stack_web", services-1)}] != nil
		if (len(kept) == len(f)) != fits || !hasLargest || len(encoded) > minuteSlotSize {
			t.Errorf("%d services: kept %d of %d subjects in %d bytes", services, len(kept), len(f), len(encoded))
		}
	}
}

func FuzzWorkersFrame(f *testing.F) {
	f.Add(attribute(crowd(2).encode(minuteSlotSize), "manager", anySubject))
	f.Fuzz(func(t *testing.T, encoded []byte) {
		claims := workerClaims{services: map[node.ID][]string{"w": {"customer-stack_web0"}}}
		decode(attribute(encoded, "worker", func(s subject) bool { return claims.allow("w", s) }), func(s *sample) {
			if _, err := json.Marshal(float32(s.gauges[0].sum)); err != nil || !slices.Contains([]string{"", "worker", "customer-stack_web0"}, s.name) {
				t.Errorf("accepted %+v", s)
			}
		})
	})
}

// BenchmarkWeek reads a week of 200 services and 100 busy routes for the charts.
func BenchmarkWeek(b *testing.B) {
	a := NewArchive(b.TempDir())
	encoded := attribute(crowd(200).encode(minuteSlotSize), "a", anySubject)
	for at := minuteOf(noon.Add(-api.StatsKept)); at < minuteOf(noon); at++ {
		must(b, a.add(at, map[string][]byte{"a": encoded}))
	}
	for b.Loop() {
		ask(b, a, noon.Add(-api.StatsKept), noon)
	}

	var heap runtime.MemStats
	runtime.ReadMemStats(&heap)
	b.ReportMetric(float64(heap.HeapSys)/1e6, "heap-MB")
	for _, name := range []string{"minutes.v1", "half-hours.v1"} {
		info, err := os.Stat(filepath.Join(a.dir, name))
		must(b, err)
		b.ReportMetric(float64(info.Size())/1e6, name+"-MB")
	}
}

func TestSilentProxyLeavesAGapAndNoPeak(t *testing.T) {
	a, h := NewArchive(t.TempDir()), &host{name: "a", served: map[time.Duration]uint64{}}
	for i := range 8 {
		at := noon.Add(time.Duration(i) * 30 * time.Second)
		h.served[time.Second] += 10
		if i/2 == 1 {
			h.Record(at, Reading{LacksRoutes: true})
		} else {
			h.read(at, 0)
		}
	}
	h.advance(noon.Add(4 * time.Minute))
	for at, encoded := range h.finished {
		must(t, a.add(at, map[string][]byte{"a": attribute(encoded, "a", anySubject)}))
	}

	metrics, _ := ask(t, a, noon, noon.Add(4*time.Minute))
	if got, _ := json.Marshal(metrics["shop Requests"].Peaks); string(got) != "[10,null,10,20]" {
		t.Errorf("got %s", got)
	}
}
