package overview

import (
	"context"
	"errors"
	"math"
	"reflect"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/runtime/volume"
)

// reportOfShop is the report of a host with a replica, a one-off and an ended job of the stack shop, and a container of no stack.
func reportOfShop() *Report {
	replica := replicaOf("shop_web", "replica")
	replica.Stack = "shop"
	return &Report{
		Containers: []Container{
			replica, {ID: "one-off", State: "running", Stack: "shop"}, {ID: "job", State: "exited", Stack: "shop"}, {ID: "own", State: "running"},
		},
		Usage:      map[string]Usage{"replica": {0.5, 20}, "one-off": {0.25, 10}, "own": {8, 800}},
		StackDisks: &StackDisks{ByStack: map[string]StackDisk{"shop": {Size: 100}}},
	}
}

// The stack runs on host a. Each case changes host b, which starts with the same report, and with a replica.
func TestStackUsage(t *testing.T) {
	onlyB := []string{"b"}
	both := api.StackUsage{Memory: 60, Cores: 1.5, Disk: 200}
	onlyA := api.StackUsage{Memory: 30, Cores: 0.75, Disk: 100}
	lacksB := api.StackUsage{Memory: 30, Cores: 0.75, Disk: 100, MissingHosts: onlyB, DiskMissingHosts: onlyB}
	lacksDisk := api.StackUsage{Memory: 60, Cores: 1.5, Disk: 100, DiskMissingHosts: onlyB}
	old := api.StackUsage{Memory: 60, Cores: 1.5, Disk: 200, DiskIsOld: true}
	unplace := func(v *View) { v.Services[0].Replicas = v.Services[0].Replicas[:1] }

	for name, c := range map[string]struct {
		change func(v *View, b *Host)
		want   api.StackUsage
	}{
		"complete":          {func(*View, *Host) {}, both},
		"without a replica": {func(v *View, _ *Host) { unplace(v) }, both},
		"a witness":         {func(_ *View, b *Host) { b.Role, b.Report = "witness", nil }, onlyA},

		"down":                 {func(_ *View, b *Host) { b.Status = "Down" }, lacksB},
		"silent":               {func(_ *View, b *Host) { b.Silent = "timeout" }, lacksB},
		"down, and replaced":   {func(v *View, b *Host) { unplace(v); b.Status = "Down" }, lacksB},
		"down, never reported": {func(v *View, b *Host) { unplace(v); b.Status, b.Report = "Down", nil }, lacksB},
		"down, and not used":   {func(v *View, b *Host) { unplace(v); b.Status, b.Report = "Down", &Report{} }, onlyA},
		"down, with a volume": {func(v *View, b *Host) {
			unplace(v)
			b.Status, b.Report = "Down", &Report{}
			v.Volumes = []Volume{{Instance: volume.Instance{Name: "shop_data"}, Host: *b}}
		}, lacksB},

		"an unmeasured container": {
			func(_ *View, b *Host) { delete(b.Report.Usage, "one-off") },
			api.StackUsage{Memory: 50, Cores: 1.25, Disk: 200, MissingHosts: onlyB},
		},
		"the first walk runs":   {func(_ *View, b *Host) { b.Report.StackDisks = nil }, lacksDisk},
		"newer than the walk":   {func(_ *View, b *Host) { b.Report.StackDisks = &StackDisks{} }, lacksDisk},
		"an unmeasured volume":  {func(_ *View, b *Host) { b.Report.StackDisks.ByStack["shop"] = StackDisk{IsPartial: true} }, lacksDisk},
		"an old walk":           {func(_ *View, b *Host) { b.Report.StackDisks.IsOld = true }, old},
		"a worker with a task":  {func(_ *View, b *Host) { b.Worker = true }, both},
		"a worker without one":  {func(v *View, b *Host) { unplace(v); b.Worker = true }, lacksB},
		"a worker that is idle": {func(v *View, b *Host) { unplace(v); b.Worker, b.Report = true, &Report{} }, onlyA},
		"a worker with data": {func(v *View, b *Host) {
			unplace(v)
			b.Worker = true
			v.Directories = []api.Binding{{Service: "shop_web", NodeID: "b", Volume: "/srv"}}
		}, both},
	} {
		v := View{Services: []Service{{Name: "shop_web", Stack: "shop"}, {Name: "loose"}}}
		for _, node := range hosts("a", "b").Nodes {
			v.Hosts = append(v.Hosts, Host{ClusterNodeStatus: node, Report: reportOfShop()})
			v.Services[0].Replicas = append(v.Services[0].Replicas, servicestatus.Replica{Host: node.Name})
		}
		c.change(&v, &v.Hosts[1])

		c.want.Stack = "shop"
		if got := sumStackUsage(v); !reflect.DeepEqual(got, map[string]api.StackUsage{"shop": c.want}) {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}

func TestWorkersShareIsBounded(t *testing.T) {
	sent := reportOfShop()
	sent.CPU.Count, sent.Memory.Size = 2, 25
	sent.Usage["replica"] = Usage{math.MaxFloat64, math.MaxUint64}
	sent.StackDisks.ByStack["shop"] = StackDisk{Size: math.MaxUint64}

	believed := sent.fromWorker(nil)
	want := StackShare{Load{Usage: Usage{2.25, 35}, Counted: 2}, StackDisk{Size: maxStackDisk}}
	if got := believed.StackShares(); !reflect.DeepEqual(got, map[string]StackShare{"shop": want}) {
		t.Errorf("%+v", got)
	}
}

func TestStackDisksAreMeasuredSeldom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 2 * time.Second
		var walks atomic.Uint64
		var fails atomic.Bool
		reporter := &Reporter{
			Stats:  func(context.Context, string, bool, bool, func(container.StatsResponse) error) error { return nil },
			cached: Report{Containers: []Container{{Stack: "shop"}}},
			MeasureStackDisks: func(context.Context) (map[string]StackDisk, error) {
				walk := walks.Add(1)
				time.Sleep(took) //nolint:forbidigo // virtual time
				if fails.Load() {
					return nil, errors.New("cannot list the containers")
				}
				return map[string]StackDisk{"shop": {Size: walk}}, nil
			},
		}
		// The size is the number of the walk that has measured it, or 0 for none.
		check := func(when string, after time.Duration, r Request, wantSize, wantWalks uint64, wantOld bool) {
			t.Helper()
			time.Sleep(after) //nolint:forbidigo // virtual time
			reporter.at = time.Now()
			report, err := reporter.Serve(t.Context(), r)
			disk := report.StackShares()["shop"].Disk
			isOld := report.StackDisks != nil && report.StackDisks.IsOld
			if err != nil || disk != (StackDisk{wantSize, wantSize == 0}) || walks.Load() != wantWalks || isOld != wantOld {
				t.Errorf("%s: %+v after %d walks, old: %t, %v", when, disk, walks.Load(), isOld, err)
			}
		}

		watch := Request{Usage: true}
		check("a poll", 0, Request{}, 0, 0, false)
		check("the regular reading", 0, Request{RegularUsage: true}, 0, 0, false)
		check("the first look", 0, watch, 0, 1, false)
		check("during the walk", 0, watch, 0, 1, false)
		check("a minute later", time.Minute, watch, 1, 1, false)
		check("once it is outdated", steadyShare*took, watch, 1, 2, false)
		check("a day later", 24*time.Hour, watch, 2, 3, true)
		check("after that walk", took, watch, 3, 3, false)

		reporter.cached.Containers = append(reporter.cached.Containers, Container{Stack: "new"})
		fails.Store(true)
		check("a new stack", 0, watch, 3, 3, false)
		check("a new stack, later", changingShare*took, watch, 3, 4, false)
		check("after a failure", took, watch, 0, 4, false)
	})
}
