package overview

import (
	"context"
	"math"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/runtime/volume"
)

func replicaOf(service, id string) Container {
	return Container{ID: id, State: "running", Since: time.Now(), Task: service + ".1." + strings.Repeat("0", 25)}
}

func TestUsageMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busySince, readings := map[string]time.Time{}, 0
		halfACore := func(_ context.Context, id string, _, _ bool, send func(container.StatsResponse) error) error {
			var s container.StatsResponse
			s.CPUStats.CPUUsage.TotalUsage = uint64(time.Since(busySince[id]) / 2)
			s.MemoryStats = container.MemoryStats{Usage: 30, Stats: map[string]uint64{"inactive_file": 10}}
			readings++
			return send(s)
		}

		var m usageMeter
		containers, want := []Container{replicaOf("web", "a"), {ID: "own", State: "running"}}, map[string]Usage{"a": {0.5, 20}}
		check := func(when string, wantReadings int) {
			t.Helper()
			if got := m.read(t.Context(), halfACore, containers); !reflect.DeepEqual(got, want) || readings != wantReadings {
				t.Errorf("%s: %v after %d readings, want %v after %d", when, got, readings, want, wantReadings)
			}
		}

		time.Sleep(time.Hour) //nolint:forbidigo // virtual time: idle, which the first look must not average in
		busySince["a"] = time.Now()
		check("the first look", 2)
		check("a second reader", 2)

		time.Sleep(time.Second) //nolint:forbidigo // virtual time
		containers, busySince["b"], want["b"] = append(containers, replicaOf("web", "b")), time.Now(), want["a"]
		time.Sleep(usageWindow) //nolint:forbidigo // virtual time
		check("a new replica", 4)

		oneOff := Container{ID: "c", State: "running", Stack: "shop", Since: time.Now()}
		containers, busySince["c"], want["c"] = append(containers, oneOff), time.Now(), want["a"]
		time.Sleep(time.Second) //nolint:forbidigo // virtual time
		check("a new one-off, within the window", 7)
	})
}

// Only the page makes hosts measure. A worker can add nothing to a service that it does not run, and no more than it has.
func TestLoadOfAService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := cluster{status: hosts("a", "b", "old", "liar")}
		for name, on := range map[string][]string{"web": {"a", "b", "old"}, "own": {"liar"}} {
			s := servicestatus.Service{Service: &object.Service{}}
			s.Spec.Name = name
			for _, host := range on {
				s.Replicas = append(s.Replicas, servicestatus.Replica{Host: host, State: servicestatus.Serving})
			}
			c.services = append(c.services, s)
		}

		o := c.overview()
		o.cfg.Workers = func() []string { return []string{"b", "liar"} }
		watched := false
		o.cfg.Ask = func(_ context.Context, node string, r Request) (Report, error) {
			if r.Usage != watched {
				t.Errorf("asked %s for usage: %t", node, r.Usage)
			}

			f := Report{CPU: CPU{Count: 2}, Memory: Capacity{Size: 100, Free: 100}, Containers: []Container{replicaOf("web", "x")}}
			if node != "old" {
				f.Usage = map[string]Usage{"x": {0.25, 10}, "y": {math.MaxFloat64, math.MaxUint64}}
			}
			if node == "liar" {
				f.Containers = append(f.Containers, replicaOf("own", "y"))
			}
			return f, nil
		}

		o.poll(t.Context(), everyHost)
		o.Look(t.Context())
		watched = true
		got := o.Watch(t.Context()).Services
		if own, web := (Load{Usage{2, 100}, 1, 0}), (Load{Usage{0.5, 20}, 2, 1}); got[0].Load != own || got[1].Load != web {
			t.Errorf("own %+v, web %+v", got[0].Load, got[1].Load)
		}
	})
}

func TestLastReleaseIsANote(t *testing.T) {
	c := cluster{status: hosts("a"), report: map[string]Report{"a": {}}}
	o := c.overview()
	o.cfg.Stacks = func(context.Context) (all []*object.Stack, _ error) {
		for name, states := range map[string][]api.ReleaseState{
			"back": {api.ReleaseDeployed, api.ReleaseRolledBack}, "first": {api.ReleaseFailed},
			"mended": {api.ReleaseFailed, api.ReleaseDeployed}, "busy": {api.ReleaseDeploying}, "removed": nil,
		} {
			s := &object.Stack{Stack: api.Stack{Name: name}}
			for i, state := range states {
				s.Releases = append(s.Releases, api.Release{Number: i + 1, State: state, Error: "web has failed"})
			}
			all = append(all, s)
		}
		return all, nil
	}

	verdict, found := o.Health(t.Context())
	var got []string
	for _, f := range found {
		got = append(got, f.Severity+" "+f.Cause)
	}

	want := []string{
		"note Release 2 of stack back, its last, was rolled back: web has failed.",
		"note Release 1 of stack first, its last, has failed: web has failed.",
	}
	if !strings.HasPrefix(verdict, "All is well") || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: %q", verdict, got)
	}
}

func TestVolumeElsewhere(t *testing.T) {
	c := cluster{status: hosts("a", "b", "c!", "d"), storages: []*object.Storage{
		{Node: "a", Instances: []volume.Instance{{Name: "data"}}},
		{Node: "b", Instances: []volume.Instance{{Name: "data", MovedTo: "c"}}},
		{Node: "c", Instances: []volume.Instance{{Name: "data"}}},
		{Node: "d", Instances: []volume.Instance{{Name: "other"}}},
		{Node: "removed", Instances: []volume.Instance{{Name: "data"}}},
	}}
	c.status.Self = "a"

	if got := c.overview().VolumeElsewhere(t.Context(), "data"); !reflect.DeepEqual(got, []string{"c"}) {
		t.Errorf("on %q", got)
	}
}
