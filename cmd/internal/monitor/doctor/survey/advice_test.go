package survey

import (
	"context"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// site is one host of a cluster of the manager m1, with the container mm, and the worker w1, with ww and the task tt.
// All are on the network ov. The service web has no replica.
type site struct {
	Peers
	fakeContainers

	name    string
	all     map[string]*Survey
	led     bool   // m1 is up
	workers string // the label of ov
}

func newSites(led bool, workers string) map[string]*Survey {
	all := map[string]*Survey{}
	for name, names := range map[string][]string{"m1": {"mm"}, "w1": {"ww", "tt"}} {
		s := site{fakeContainers: fakeContainers{}, name: name, all: all, led: led, workers: workers}
		for _, c := range names {
			s.fakeContainers[c] = &container.InspectResponse{
				Name: c, State: &container.State{Running: true},
				NetworkSettings: &container.NetworkSettings{Networks: map[string]*network.EndpointSettings{"ov": {NetworkID: "n1", DNSNames: []string{c}}}},
			}
		}

		if task := s.fakeContainers["tt"]; task != nil {
			task.Config = &container.Config{Labels: map[string]string{object.LabelTaskID: "t"}}
		}
		all[name] = New(slog.New(slog.DiscardHandler), noRules{}, s, s, nil, s, s)
	}
	return all
}

func (s site) Members() []cluster.Member {
	addr := netip.MustParseAddrPort("192.0.2.1:7946")
	return []cluster.Member{
		{Node: cluster.Node{ID: "m1", Name: "m1", Role: cluster.Manager, Addr: addr}, State: map[bool]cluster.State{true: cluster.Up}[s.led]},
		{Node: cluster.Node{ID: "w1", Name: "w1", Role: cluster.Worker, Addr: addr}, State: cluster.Up},
	}
}

func (s site) Self() cluster.Node {
	return s.Members()[slices.IndexFunc(s.Members(), func(m cluster.Member) bool { return m.Name == s.name })].Node
}

func (s site) Status() cluster.Status                       { return cluster.Status{HasLeader: s.led} }
func (site) ScaleTimeout(onLAN time.Duration) time.Duration { return onLAN }

func (site) Echo(cluster.NodeID) cluster.Echo { return cluster.Echo{} }

func (s site) Send(ctx context.Context, to cluster.NodeID, r rpc.Request) (io.ReadCloser, error) {
	return rpc.Handlers{callContainer.Handle(s.all[string(to)].serveContainer)}.Send(ctx, to, r)
}

func (s site) NetworkInspect(context.Context, string, string, bool) (n api.NetworkInspect, _ error) {
	n.Name, n.Driver, n.Scope, n.Labels = "ov", "overlay", "swarm", map[string]string{api.LabelWorkers: s.workers}
	return n, nil
}

func (site) Records(string) []cluster.Owned {
	return []cluster.Owned{{Owner: "m1", Record: cluster.Record{Name: "mm", Container: "c1"}}}
}

func (site) ServiceList(context.Context, api.Filters, bool) ([]swarm.Service, error) {
	return []swarm.Service{{Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}}}, nil
}

func (site) TaskList(context.Context, api.Filters) ([]swarm.Task, error) { return nil, nil }

func TestClosedNetwork(t *testing.T) {
	closed := newSites(true, "false")
	for _, c := range []struct{ on, from, to string }{{"m1", "mm", "ww"}, {"m1", "ww", "mm"}, {"w1", "ww", "mm"}} {
		r, err := closed[c.on].Examine(t.Context(), api.DoctorRequest{From: c.from, To: c.to})
		if err != nil || len(r.Findings) != 1 {
			t.Fatalf("%v: %s, %v", c, text(r), err)
		}

		f := r.Findings[0]
		if f.Code != "network-closed" || !strings.Contains(f.Cause, "ww on the worker w1") ||
			f.On != "m1" || f.Cure != "minictl network update --workers=true ov" || f.Undo != "" {
			t.Errorf("%v: %+v", c, f)
		}
	}

	for name, s := range map[string]*Survey{"tt": closed["m1"], "mm": closed["m1"], "ww": newSites(true, "true")["m1"]} {
		c, _ := s.find(t.Context(), name)
		if found := s.checkOpen(t.Context(), "n1", c); c.Host == "" || len(found) > 0 {
			t.Errorf("%+v: %+v", c, found)
		}
	}
}

// A host that has no container of a name takes it for the start of an ID.
func TestNameComesBeforeAnID(t *testing.T) {
	for _, c := range []struct{ ref, named, other, want string }{
		{"db", "m1", "w1", "m1"},
		{"db", "w1", "m1", "w1"},
		{"db0123456789", "w1", "m1", "m1"}, // a worker cannot take a manager's ID for a name
	} {
		all := newSites(true, "true")
		for host, name := range map[string]string{c.named: c.ref, c.other: "other"} {
			all[host].containers.(site).fakeContainers[c.ref] = &container.InspectResponse{
				Name: "/" + name, State: &container.State{Running: true}, NetworkSettings: &container.NetworkSettings{},
			}
		}

		if found, _ := all["m1"].find(t.Context(), c.ref); found.Host != c.want {
			t.Errorf("%+v: found %s on %s", c, found.Name, found.Host)
		}
	}
}

// The service web and the manager's container mm come before a container whose ID begins with their names.
func TestOtherNamesComeBeforeAnID(t *testing.T) {
	for _, c := range []struct{ on, prefix, from, to, want string }{
		{"m1", "web", "web", "mm", "no-replica"},
		{"w1", "web", "web", "ww", "no-replica"},
		{"w1", "mm", "ww", "mm", "network-closed"},
		{"m1", "ab", "ab", "mm", "no-common-network"}, // without such a name, the ID counts
		{"w1", "ab", "ab", "ww", "no-common-network"},
		{"w1", "ab", "ww", "ab", "no-common-network"},
	} {
		s := newSites(true, "false")[c.on]
		s.containers.(site).fakeContainers[c.prefix] = &container.InspectResponse{
			Name: "/other", State: &container.State{Running: true}, NetworkSettings: &container.NetworkSettings{},
		}

		r, err := s.Examine(t.Context(), api.DoctorRequest{From: c.from, To: c.to})
		if err != nil || len(r.Findings) != 1 || r.Findings[0].Code != c.want {
			t.Errorf("%+v: %s, %v", c, text(r), err)
		}
	}
}

func TestAdviceOnAWorker(t *testing.T) {
	for _, led := range []bool{true, false} {
		w1 := newSites(led, "true")["w1"]

		r, err := w1.Examine(t.Context(), api.DoctorRequest{To: "web"})
		if err != nil || len(r.Findings) != 1 || r.Findings[0].On != "m1" || strings.Contains(r.Findings[0].Cause, "unknown here") == led {
			t.Errorf("with a leader: %v: %s, %v", led, text(r), err)
		}
		if got := w1.askManager(); strings.HasSuffix(got, "on m1") != led {
			t.Errorf("with a leader: %v: %s", led, got)
		}

		facts := doctor.Facts{Hosts: []doctor.Host{{Name: "m1"}}, Paths: []doctor.Path{{From: "w1", To: "m1", Control: doctor.Silent}}}
		for name, s := range newSites(led, "true") {
			tr := &tracer{s: s, req: api.DoctorRequest{To: "web"}, report: api.DoctorReport{Findings: doctor.Diagnose(facts)}}
			if f := tr.finish(t.Context()).Findings[0]; strings.Contains(f.Advice, "node rm m1` on a manager") != led {
				t.Errorf("on %s, with a leader: %v: %+v", name, led, f)
			}
		}
	}
}

// On a network without known subnets, a worker's word alone must not direct a probe.
func TestCoversWithoutSubnets(t *testing.T) {
	for _, c := range []struct {
		self, owner, plugin string
		want                bool
	}{{"w1", "m1", "calico", true}, {"w1", "m1", "", false}, {"m1", "w1", "calico", false}} {
		here := site{name: c.self}
		s := &Survey{cluster: here, containers: here}
		if s.covers(api.NetworkInspect{}, doctor.Endpoint{Plugin: c.plugin}, netip.MustParseAddr("192.0.2.9"), cluster.NodeID(c.owner)) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}
