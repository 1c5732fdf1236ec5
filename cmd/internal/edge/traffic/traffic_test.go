package traffic

import (
	"encoding/json"
	"slices"
	"testing"
	"time"
)

// site plays a route whose requests go to three hosts in turn.
type site struct {
	hosts [3]Window
	next  int
	now   time.Time
}

func (s *site) add(count int, outcome Outcome) {
	for range count {
		s.next++
		s.hosts[s.next%len(s.hosts)].Add(s.now, outcome)
	}
}

// run calls visit once a second, and returns for each second whether the route fails.
func (s *site) run(seconds int, visit func(s *site, second int)) (failing []bool) {
	for second := range seconds {
		visit(s, second)
		s.now = s.now.Add(time.Second)
		var samples []Sample
		for i := range s.hosts {
			samples = append(samples, s.hosts[i].Samples(s.now)...)
		}
		failing = append(failing, Summarize(samples).Failing)
	}
	return failing
}

func every(seconds, count int, outcome Outcome) func(*site, int) {
	return func(s *site, second int) {
		if second%seconds == 0 {
			s.add(count, outcome)
		}
	}
}

func TestFailingRoutes(t *testing.T) {
	for name, c := range map[string]struct {
		visit  func(*site, int)
		within int
	}{
		"the front page gives 500": {every(1, 1, ServerError), 15},
		"the front page hangs":     {every(1, 1, Unanswered), 15},
		"a visitor now and then":   {every(30, 1, ServerError), 65},
		"one replica of two hangs": {func(s *site, _ int) { s.add(1, Unanswered); s.add(1, Served) }, 20},
	} {
		var s site
		s.run(60, every(1, 1, Served))
		if got := s.run(200, c.visit); slices.Contains(got[c.within:], false) {
			t.Errorf("%s: does not fail from second %d on: %v", name, c.within, got)
		}
		if got := s.run(15, every(1, 1, Served)); got[14] {
			t.Errorf("%s: still fails after the cure", name)
		}
		if got := s.run(200, every(1, 0, Served)); slices.Contains(got, true) {
			t.Errorf("%s: fails again once the visitors have left", name)
		}
	}
}

func TestSoundRoutes(t *testing.T) {
	for name, visit := range map[string]func(*site, int){
		"one burst":     every(1000, 500, ServerError),
		"a few of many": func(s *site, _ int) { s.add(1, ServerError); s.add(20, Served) },
	} {
		if got := new(site).run(200, visit); slices.Contains(got, true) {
			t.Errorf("%s: fails in second %d", name, slices.Index(got, true))
		}
	}
}

func TestWindowIsBounded(t *testing.T) {
	var w Window
	for i := range 100_000 {
		w.Add(time.UnixMilli(int64(10*i)), ServerError)
	}
	if len(w.samples) != MaxSamples {
		t.Errorf("%d samples", len(w.samples))
	}
}

func FuzzSamples(f *testing.F) {
	f.Add(`[{"Age":5,"Requests":30,"Errors":2,"FailuresByURL":{"7":2}}]`)
	f.Add(`[{"Requests":1,"Errors":4294967295,"Unanswered":2}]`)
	f.Fuzz(func(t *testing.T, text string) {
		var samples []Sample
		if json.Unmarshal([]byte(text), &samples) != nil {
			return
		}
		if s := Summarize(samples); s.Errors+s.Unanswered > s.Requests {
			t.Errorf("%+v", s)
		}
	})
}

func BenchmarkAdd(b *testing.B) {
	var w Window
	now := time.Now()
	for b.Loop() {
		w.Add(now, Served)
	}
}

func TestWhichFailedPathsCount(t *testing.T) {
	var paths Paths
	counted := func(path string) (n int) {
		for range 3 {
			if paths.Failed("GET", path) {
				n++
			}
		}
		return n
	}

	if got := counted("/only"); got != 3 {
		t.Errorf("while nothing has worked, %d of 3 failures count", got)
	}
	paths.Worked("GET", "/orders")
	paths.Worked("POST", "/form")
	for path, want := range map[string]int{"/orders": 3, "/feed": 1, "/form": 1} {
		if got := counted(path); got != want {
			t.Errorf("%s: %d of 3 failures count, want %d", path, got, want)
		}
	}
}
