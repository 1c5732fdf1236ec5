package verdict

import (
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRouteMustNotGetWorse(t *testing.T) {
	results := []api.ProbeResult{{Status: 200}, {Status: 400}, {Failure: api.ProbeTimeout}, {Status: 500}} // the best first
	probes := func(result api.ProbeResult) []api.ReplicaProbe {
		return []api.ReplicaProbe{{Route: api.Route{Host: "shop.test", Port: 80}, Result: result}}
	}

	for i, before := range results {
		for j, after := range results {
			var tracker RouteTracker
			start := time.Now()
			baseline := NewBaseline(probes(before))
			tracker.Evaluate(baseline, probes(after), 0, start)
			got, _ := tracker.Evaluate(baseline, probes(after), 0, start.Add(AnswerTimeout))

			want := api.VerdictReady
			if j > i {
				want = api.VerdictFailed
			}
			if got.State != want {
				t.Errorf("from %s to %s: %+v, want %s", before, after, got, want)
			}
		}
	}
}

func TestWhatFailsARelease(t *testing.T) {
	type answer struct {
		status       int
		visitorsFail bool
	}
	for name, c := range map[string]struct {
		check         string
		before, after answer
		want          string // in the reason
		warns         bool
	}{
		"an API rejects its name":   {"", answer{404, false}, answer{400, false}, "check=/PATH", false},
		"an API fails its visitors": {"", answer{404, false}, answer{404, true}, "check=off", false},
		"visitors failed before":    {"", answer{200, true}, answer{200, true}, "", false},
		"a new login":               {"", answer{200, false}, answer{401, false}, "", true},
		"the page is gone":          {"", answer{200, false}, answer{404, false}, "now gives 404", true},
		"an API never had a page":   {"", answer{404, false}, answer{404, false}, "", false},
		"a named path is gone":      {"/healthz", answer{200, false}, answer{404, false}, "shop.test/healthz", false},
		"a maintenance page":        {"", answer{200, false}, answer{503, false}, "route maintenance", false},
		"a slow start":              {"", answer{200, false}, answer{502, false}, "update_config.monitor", false},
	} {
		probes := func(a answer) []api.ReplicaProbe {
			route := api.Route{Host: "shop.test", Port: 80, RouteOptions: api.RouteOptions{Check: c.check}}
			return []api.ReplicaProbe{{Route: route, Result: api.ProbeResult{Status: a.status}, VisitorsFail: a.visitorsFail}}
		}

		var tracker RouteTracker
		baseline := NewBaseline(probes(c.before))
		tracker.Evaluate(baseline, probes(c.after), 0, time.Now())
		got, _ := tracker.Evaluate(baseline, probes(c.after), 0, time.Now().Add(time.Hour))
		warnings := baseline.Warnings(probes(c.after))
		if (got.State == api.VerdictFailed) != (c.want != "") || !strings.Contains(got.Reason, c.want) || (len(warnings) > 0) != c.warns {
			t.Errorf("%s: %s %q, with the warnings %q", name, got.State, got.Reason, warnings)
		}
	}
}
