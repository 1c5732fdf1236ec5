package verdict

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestRouteMustNotGetWorse(t *testing.T) {
	results := []api.ProbeResult{{Status: 200}, {Failure: api.ProbeTimeout}, {Status: 500}} // the best first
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
