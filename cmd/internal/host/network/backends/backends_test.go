package backends_test

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/backends"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/balance"
)

// webTask is a task of service web on network n1, which has addresses there.
func webTask() *object.Task {
	vip := func(s string) swarm.EndpointVirtualIP {
		return swarm.EndpointVirtualIP{NetworkID: "n1", Addr: netip.MustParsePrefix(s)}
	}
	return &object.Task{
		ID: "t1", Service: "s1", Name: "web",
		Spec:     swarm.TaskSpec{Networks: []swarm.NetworkAttachmentConfig{{Target: "shop", Aliases: []string{"www"}}, {Target: "other", Aliases: []string{"x"}}}},
		Endpoint: object.Endpoint{VirtualIPs: []swarm.EndpointVirtualIP{vip("10.0.0.9/24"), vip("fd00::9/64"), {NetworkID: "n2", Addr: netip.MustParsePrefix("10.0.1.9/24")}}},
	}
}

// runs marks a container as running, with an endpoint on network n1.
func runs(ctr *inventory.Container, ip string) {
	name := ctr.Spec().Name
	ctr.Update(func(s *state.Status) {
		s.State, s.SandboxPath = mobycontainer.StateRunning, "/run/netns/"+ctr.ID[:12]
		s.Endpoints = []state.Endpoint{
			{ID: "e" + ctr.ID, NetworkID: "n1", NetworkName: "shop", Key: "shop", Driver: "overlay", Global: true, Address: netip.MustParsePrefix(ip + "/24"), Names: []string{name}},
			{ID: "g" + ctr.ID, NetworkID: "gw", Driver: "bridge", Address: netip.MustParsePrefix("172.18.0.2/16")},
		}
	})
}

func TestServeAndWithdraw(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr := h.AddContainer(t, "web.1")
	if _, err := h.Backends.Serve(t.Context(), ctr.ID, webTask()); !errdefs.IsConflict(err) {
		t.Errorf("of one that does not run: %v", err)
	}
	if _, err := h.Backends.Serve(t.Context(), "nobody", webTask()); !errdefs.IsNotFound(err) {
		t.Errorf("of nobody: %v", err)
	}
	runs(ctr, "10.0.0.5")

	said := func() string {
		own := h.Cluster.Own()
		if len(own) != 1 || own[0].Service == nil {
			return "nothing"
		}
		return fmt.Sprint(*own[0].Service)
	}

	serve := func(task *object.Task, want string) {
		t.Helper()
		if missing, err := h.Backends.Serve(t.Context(), ctr.ID, task); err != nil || len(missing) > 0 {
			t.Fatal(missing, err)
		}
		if got := said(); got != want {
			t.Errorf("others hear %s, not %s", got, want)
		}
	}

	client := h.AddContainer(t, "client")
	runs(client, "10.0.0.6")
	led := func(want string) {
		t.Helper()
		if got := fmt.Sprint(h.Balancer.Rules(client.Status().SandboxPath)); got != want {
			t.Errorf("a neighbour is led %s, not %s", got, want)
		}
	}

	serve(webTask(), "{s1 [web www] 10.0.0.9 fd00::9}")
	led("map[10.0.0.9:[10.0.0.5]]")

	// Another host has two replicas, of which one is ready; a third host is dead.
	ready := &cluster.Service{ID: "s1", Names: []string{"web"}, VIP: netip.MustParseAddr("10.0.0.9")}
	of := func(owner, ip string, s *cluster.Service, alive bool) cluster.Owned {
		return cluster.Owned{Owner: cluster.NodeID(owner), Alive: alive, Record: cluster.Record{ID: ip, Network: "n1", Address: netip.MustParseAddr(ip), Service: s}}
	}
	h.Cluster.Remote = []cluster.Owned{of("b", "10.0.0.3", ready, true), of("b", "10.0.0.4", nil, true), of("c", "10.0.0.7", ready, false)}
	if err := h.DataPath.RecordsChanged(t.Context(), []string{"n1"}); err != nil {
		t.Fatal(err)
	}

	led("map[10.0.0.9:[10.0.0.3 10.0.0.5]]")
	rr := webTask()
	rr.Endpoint.Spec.Mode = swarm.ResolutionModeDNSRR
	serve(rr, "{s1 [web www] invalid IP invalid IP}")
	led("map[10.0.0.9:[10.0.0.3]]")
	serve(webTask(), "{s1 [web www] 10.0.0.9 fd00::9}")

	// A daemon that starts again goes on with it.
	kept := map[string]state.Container{}
	if err := state.Each(h.State, state.Containers, func(r state.Container) { kept[r.Spec.ID] = r }); err != nil {
		t.Fatal(err)
	}
	if s := kept[ctr.ID].Status.Serves; s == nil || s.ID != "s1" {
		t.Errorf("on disk: %+v", s)
	}

	if missing, err := h.Backends.Withdraw(t.Context(), ctr.ID); err != nil || len(missing) > 0 {
		t.Fatal(missing, err)
	}
	if got := said(); got != "nothing" {
		t.Errorf("withdrawn, and others hear %s", got)
	}
	led("map[10.0.0.9:[10.0.0.3]]")
	if _, err := h.Backends.Withdraw(t.Context(), "nobody"); !errdefs.IsNotFound(err) {
		t.Errorf("of nobody: %v", err)
	}
}

// Names lead to the service's address, or to the tasks' without one; tasks.NAME always does that. Only those that are ready
// count.
func TestServiceNames(t *testing.T) {
	own := []netip.Addr{netip.MustParseAddr("10.0.0.5")}
	words := func(task *object.Task) string {
		var out []string
		s := backends.Served(task, []state.Endpoint{{Key: "shop", NetworkID: "n1", NetworkName: "shop", Global: true}})
		for _, h := range discovery.OfService(s.Record("n1"), own) {
			out = append(out, fmt.Sprint(h.Names, h.Addrs, h.OneWay))
		}
		return fmt.Sprint(out)
	}
	if got, want := words(webTask()), "[[web www] [10.0.0.9 fd00::9] true [tasks.web tasks.www] [10.0.0.5] true]"; got != want {
		t.Errorf("%s, not %s", got, want)
	}

	rr := webTask()
	rr.Endpoint.Spec.Mode = swarm.ResolutionModeDNSRR
	if got, want := words(rr), "[[web www] [10.0.0.5] true [tasks.web tasks.www] [10.0.0.5] true]"; got != want {
		t.Errorf("%s, not %s", got, want)
	}
}

// Other hosts hear of a task even if the rules of a container here cannot be written.
func TestServeBesideABrokenSandbox(t *testing.T) {
	for failure, reported := range map[error]bool{syscall.ENOMEM: true, syscall.EINVAL: false} {
		h := hosttest.New(t, memstore.New(), "a")
		ctr := h.AddContainer(t, "web.1")
		runs(ctr, "10.0.0.5")

		h.Balancer.Err = failure
		_, err := h.Backends.Serve(t.Context(), ctr.ID, webTask())
		if own := h.Cluster.Own(); len(own) != 1 || own[0].Service == nil || (err != nil) != reported {
			t.Errorf("%v: others hear %v; error %v", failure, own, err)
		}
	}
}

// A replica without a health check is listed from its start until it is withdrawn, and that gives it no connections.
func TestListedBeforeReady(t *testing.T) {
	for _, c := range []struct {
		mode        swarm.ResolutionMode
		check, want string
	}{
		{swarm.ResolutionModeVIP, "NONE", "[web.1 tasks.web tasks.www]"},
		{swarm.ResolutionModeDNSRR, "NONE", "[web.1 tasks.web tasks.www web www]"},
		{swarm.ResolutionModeDNSRR, "CMD true", "[web.1]"},
	} {
		h := hosttest.New(t, memstore.New(), "a")
		ctr, task := h.AddContainer(t, "web.1"), webTask()
		ctr.Spec().Config.Healthcheck = &mobycontainer.HealthConfig{Test: strings.Fields(c.check)}
		task.Spec.Networks[0].Target, task.Endpoint.Spec.Mode = "n1", c.mode

		h.Backends.List(ctr.ID, task)
		runs(ctr, "10.0.0.5")
		h.Announcer.Republish(t.Context(), ctr)
		if r := h.Cluster.Own()[0]; fmt.Sprint(r.Names) != c.want || r.Service != nil {
			t.Errorf("%v: others hear %v, service %v", c, r.Names, r.Service)
		}

		if _, err := h.Backends.Withdraw(t.Context(), ctr.ID); err != nil || len(h.Cluster.Own()[0].Names) != 1 {
			t.Errorf("%v: withdrawn: %v, %v", c, h.Cluster.Own(), err)
		}
	}
}

// countingBalancer holds its first write until resume is closed.
type countingBalancer struct {
	host.Balancer
	writes        atomic.Int32
	began, resume chan struct{}
	broken        string // the sandbox whose rules cannot be written
}

func (b *countingBalancer) Set(_ context.Context, path string, _ balance.Spec) error {
	if b.writes.Add(1) == 1 {
		close(b.began)
		<-b.resume
	}
	if path == b.broken {
		return syscall.EIO
	}
	return nil
}

func TestConcurrentUpdatesShareTheirWrites(t *testing.T) {
	const replicas = 10
	kernel := &countingBalancer{began: make(chan struct{}), resume: make(chan struct{})}
	h := hosttest.New(t, memstore.New(), "a")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Balancer = kernel })
	var all []*inventory.Container
	for i := range replicas {
		all = append(all, h.AddContainer(t, fmt.Sprint("web.", i)))
		runs(all[i], fmt.Sprint("10.0.0.", 10+i))
	}
	kernel.broken = all[0].Status().SandboxPath

	var updates sync.WaitGroup
	update := func(containers []*inventory.Container, want error) {
		updates.Go(func() {
			if err := h.Backends.Update(t.Context(), containers...); !errors.Is(err, want) {
				t.Errorf("update of %d containers: %v, want %v", len(containers), err, want)
			}
		})
	}
	update(all[1:2], nil)
	<-kernel.began
	update(all, syscall.EIO)
	for range replicas - 1 {
		update(all[1:], nil)
	}
	hosttest.Eventually(t, "all updates wait", func() bool { return h.Backends.WaitingUpdates() == replicas })
	close(kernel.resume)

	if updates.Wait(); kernel.writes.Load() != 1+replicas {
		t.Errorf("%d writes, want %d", kernel.writes.Load(), 1+replicas)
	}
}
