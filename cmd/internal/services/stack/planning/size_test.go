package planning

import (
	"fmt"
	"net/netip"
	"runtime"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func publishesRange(first, count int) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) {
		s.Spec.EndpointSpec = &swarm.EndpointSpec{}
		for i := range uint32(count) {
			port := swarm.PortConfig{TargetPort: 1000 + i, PublishedPort: uint32(first) + i}
			s.Spec.EndpointSpec.Ports = append(s.Spec.EndpointSpec.Ports, port)
		}
	}
}

func manyServices(count int, changes ...func(*api.ReleaseService)) (services []api.ReleaseService) {
	for i := range count {
		services = append(services, want(fmt.Sprint("s", i), changes...))
	}
	return services
}

func TestPlanningGrowsLikeItsInput(t *testing.T) {
	for name, input := range map[string]func(size int) (before, after []api.ReleaseService){
		"a range of ports": func(size int) (before, after []api.ReleaseService) {
			return manyServices(1, publishesRange(10000, 10*size)), manyServices(1, publishesRange(10000, 10*size), imageOf("app:2"))
		},
		"a range that passes to another service": func(size int) (before, after []api.ReleaseService) {
			after = append(manyServices(1, publishesRange(30000, 10*size)), want("other", publishesRange(10000, 10*size)))
			return manyServices(1, publishesRange(10000, 10*size)), after
		},
		"services": func(size int) (before, after []api.ReleaseService) {
			return manyServices(size / 2), manyServices(size/2, imageOf("app:2"))
		},
	} {
		allocatedFor := func(size int) uint64 {
			before, after := input(size)
			state, release := stackOf(swarm.TaskStateRunning, before...), releaseOf(after...)

			var first, last runtime.MemStats
			runtime.ReadMemStats(&first)
			if !NewPlan(state, release, nil).HasChanges() || len(Conflicts(state, release, nil)) > 0 {
				t.Fatalf("%s: the plan is empty or refused", name)
			}
			runtime.ReadMemStats(&last)
			return last.TotalAlloc - first.TotalAlloc
		}
		// Slices and maps grow in steps. Quadratic work would take a hundred times as much.
		if usual, tenfold := allocatedFor(20), allocatedFor(200); tenfold > 20*usual {
			t.Errorf("%s: planning allocates %d bytes, and %d for ten times the input", name, usual, tenfold)
		}
	}
}

func TestPlanAddresses(t *testing.T) {
	attached := func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "net"}}
		s.Spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
	}
	stopsFirst := func(s *api.ReleaseService) { s.Spec.UpdateConfig.Order = swarm.UpdateOrderStopFirst }
	subnet := []swarm.IPAMConfig{{Subnet: netip.MustParsePrefix("10.5.0.0/28")}} // of 13 addresses
	five := manyServices(5, attached)

	for name, tc := range map[string]struct {
		given         []swarm.IPAMConfig // by the files, for a first deploy
		before, after []api.ReleaseService
		size          int
		refusal       string
	}{
		"a usual project":     {after: manyServices(30, attached)},
		"300 services":        {after: manyServices(300, attached), size: 21},
		"200 replicas":        {after: manyServices(1, attached, scaled(200)), size: 22},
		"a given subnet":      {given: subnet, after: manyServices(6, attached)},
		"a small subnet":      {given: subnet, after: manyServices(7, attached), refusal: "has 13 addresses; need 14; size /26"},
		"jobs":                {given: subnet, after: manyServices(13, attached, job)},
		"more services":       {before: five, after: manyServices(7, attached), refusal: "need 14; compose down"},
		"more replicas":       {before: five, after: manyServices(1, attached, scaled(5)), refusal: "need 14"},
		"all start first":     {before: five, after: manyServices(5, attached, imageOf("app:2")), refusal: "need 15 while; deploy SERVICE"},
		"some start first":    {before: five, after: manyServices(3, attached, imageOf("app:2"))},
		"all stop first":      {before: five, after: manyServices(5, attached, imageOf("app:2"), stopsFirst)},
		"full, and unchanged": {before: manyServices(7, attached), after: manyServices(7, attached)},
	} {
		t.Run(name, func(t *testing.T) {
			d := &Deployment{State: stackOf(swarm.TaskStateRunning, tc.before...), Req: api.StackDeploy{Spec: releaseOf(tc.after...)}}
			if tc.before == nil {
				d.Req.NewOverlays = map[string][]swarm.IPAMConfig{"net": tc.given}
			} else {
				n := object.Network{Global: true, Network: swarm.Network{ID: "id", IPAMOptions: &swarm.IPAMOptions{Configs: subnet}}}
				n.Spec.Annotations = swarm.Annotations{Name: "net", Labels: map[string]string{api.LabelStack: "shop"}}
				d.State.Networks = []object.Network{n}
			}
			d.Steps = NewPlan(d.State, d.Req.Spec, nil)

			sizes, refusals := d.PlanAddresses()
			if sizes["net"] != tc.size || (len(refusals) > 0) != (tc.refusal != "") {
				t.Fatalf("got the sizes %v and the refusals %q", sizes, refusals)
			}
			wantParts(t, strings.Join(refusals, "\n"), tc.refusal)
		})
	}
}
