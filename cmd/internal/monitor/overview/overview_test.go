package overview

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/runtime/wait"
)

// cluster answers as its fields say.
type cluster struct {
	status    api.ClusterStatus
	services  []servicestatus.Service
	storages  []*object.Storage
	bindings  []api.Binding
	report    map[string]Report
	found     []api.Finding
	broken    error
	stopped   string // the host that lacks only its daemon
	switching string
}

func (c *cluster) ClusterStatus(context.Context) (api.ClusterStatus, error) {
	return c.status, c.broken
}
func (c *cluster) BriefStatus(context.Context) api.ClusterStatus { return c.status }
func (c *cluster) NetworkList(context.Context, api.Filters) ([]network.Summary, error) {
	return nil, nil
}
func (c *cluster) Tally(context.Context) ([]servicestatus.Service, error) { return c.services, nil }
func (c *cluster) Storages(context.Context) ([]*object.Storage, error)    { return c.storages, nil }
func (c *cluster) BindingList(context.Context, []string) ([]api.Binding, error) {
	return c.bindings, nil
}

func (c *cluster) overview() *Overview {
	return New(Config{Cluster: c, Services: c, Found: func(context.Context) []api.Finding { return c.found }, Ask: func(_ context.Context, node string, _ Request) (Report, error) {
		if f, ok := c.report[node]; ok {
			return f, nil
		}
		return Report{}, errors.New("upgrade its minictl")
	}, DaemonDown: func(id string) bool { return id == c.stopped }, Switching: func() string { return c.switching }})
}

// hosts makes a status with one host for each word: its name, and a "!" behind it if it is down.
func hosts(words ...string) api.ClusterStatus {
	s := api.ClusterStatus{State: "cluster", Leader: "a"}
	for _, w := range words {
		n := api.ClusterNodeStatus{Name: strings.TrimSuffix(w, "!"), Role: "voter", Status: "Ready", Version: "1"}
		n.ID = n.Name
		if n.Name != w {
			n.Status = "Down"
		}
		if strings.HasPrefix(w, "w") {
			n.Role = "witness"
		}
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

func newContainer(name, state string, since time.Time) Container {
	return Container{ID: name, Name: name, State: state, Since: since}
}

// TestVerdict checks the one-line verdict and the sentence for each fault.
func TestVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		sick, loop, settled, ended := newContainer("sick", "running", now), newContainer("loop", "running", now), newContainer("settled", "running", now.Add(-time.Hour)), newContainer("ended", "exited", now)
		sick.Health, sick.Why = "unhealthy", "refused."
		loop.Restarts, loop.ExitCode, settled.Restarts, ended.ExitCode = 4, 3, 9, 1
		noLeader, mixed, old := hosts("a"), hosts("a", "b"), hosts("a", "b!")
		old.Nodes[1].OtherProtocol = true
		noStore := hosts("a")
		noStore.Store, noStore.StoreError = "etcd://keys", "it does not answer"
		noLeader.Leader, mixed.Nodes[1].Version = "", "2"
		web := newContainer("web", "running", now)
		web.Networks = []Endpoint{{Network: "1", Name: "shop"}}
		plenty := Capacity{Free: 1 << 40, Size: 100 << 40}
		late, jumped := hosts("a", "b"), hosts("a")
		late.Clocks = []api.WrongClock{{Evidence: api.ClockApart, Hosts: []string{"a"}, Others: []string{"b"}, Ahead: time.Hour}}
		jumped.Clocks = []api.WrongClock{{Evidence: api.ClockStepped, Hosts: []string{"a"}, Ahead: time.Hour, Shows: now}}
		lateCause := []string{clockFinding(late.Clocks[0]).Cause}
		clone := hosts("a", "b!")
		clone.Self, clone.Standing = "a", "copy"
		for _, tt := range []struct {
			c       cluster
			verdict string
			causes  []string
		}{
			{cluster{status: hosts("a"), report: map[string]Report{"a": {Disk: plenty}}}, "All is well: no containers running", nil},
			{cluster{status: hosts("a", "b", "w"), report: map[string]Report{"a": {Containers: []Container{settled, ended}}, "b": {}}}, "All is well: 2 hosts up, 1 container running", nil},
			{cluster{status: hosts("a", "b!", "c", "w!")}, "1 of 3 hosts down, the witness is down", []string{"Host b is down.", "The witness w is down."}},
			{cluster{status: hosts("a", "b!", "c!"), stopped: "b"}, "2 of 3 hosts down",
				[]string{"The daemon on b does not answer; its containers are taken to keep running.", "Host c is down."}},
			{cluster{status: hosts("a", "b!"), found: []api.Finding{{Severity: api.SeverityError, Code: "daemon-stopped", Subject: "b", Hosts: []string{"b"}, Cause: "Nobody started minictl on b."}}},
				"1 of 2 hosts down", []string{"Nobody started minictl on b."}},
			{cluster{status: hosts("a"), report: map[string]Report{"a": {Warnings: []api.HostWarning{{Text: "WARNING: FORWARD drops", Cure: "iptables -I FORWARD -j ACCEPT"}}}},
				found: []api.Finding{{Severity: api.SeverityError, Code: "firewall", Hosts: []string{"a"}, Cause: "Rules drop.", Cure: "iptables -I FORWARD -j ACCEPT"}}}, "1 problem", []string{"Rules drop."}},
			{cluster{status: noStore}, "The external store is unavailable", []string{"The external store cannot be used: it does not answer."}},
			{cluster{status: noLeader}, "No leader", []string{"No leader: containers keep running, but " + api.NeedsLeader + "."}},
			{cluster{status: hosts("a"), report: map[string]Report{"a": {Containers: []Container{loop, sick}}}}, "1 container restarting, 1 container unhealthy", []string{
				"Container loop keeps restarting: 4 restarts, last exit code 3.", "Container sick is unhealthy.",
			}},
			{cluster{status: hosts("a", "b"), report: map[string]Report{
				"a": Report{Warnings: []api.HostWarning{{Text: "WARNING: a port is taken"}}}.withDisk(1<<30, 100<<30),
				"b": Report{Warnings: []api.HostWarning{{Text: "WARNING: a port is taken"}}, Memory: Capacity{Free: 1 << 20, Size: 1 << 30}}.withDisk(1, 100<<30),
			}, found: []api.Finding{{Severity: api.SeverityWarning, Cause: "From elsewhere."}, {Severity: api.SeverityNote, Cause: "By the way."}}},
				"2 disks nearly full, 1 host short of memory, 2 other problems", []string{
					"The disk of b is nearly full: 1B of 100GiB are free.", "The disk of a is nearly full: 1GiB of 100GiB are free.",
					"On a, b: a port is taken.", "b is low on memory: 1MiB of 1GiB are free.", "From elsewhere.", "By the way.",
				}},
			{cluster{status: hosts("a", "b"), report: map[string]Report{"a": {Containers: []Container{web}}, "b": {Containers: []Container{web}}}}, "All is well: 2 hosts up, 2 containers running",
				[]string{"The name web resolves to 2 containers on network shop, on a and b."}},
			{cluster{status: late}, "A clock is wrong", lateCause},
			{cluster{status: late, found: []api.Finding{{Severity: api.SeverityError, Code: "clock", Hosts: []string{"b", "a"}}}}, "A clock is wrong", lateCause},
			{cluster{status: jumped}, "All is well: no containers running", []string{clockFinding(jumped.Clocks[0]).Cause}},
			{cluster{status: old}, "1 host has missed the switch",
				[]string{"b has missed the switch to this release, and takes no part in the cluster. Its containers keep running."}},
			{cluster{status: old, switching: "It waits for b.", report: map[string]Report{"a": {Proxy: Proxy{Wanted: true}}}},
				"Switching to a new release", []string{"It waits for b."}},
			{cluster{status: mixed}, "All is well: 2 hosts up, no containers running", []string{"Hosts have different versions: 1 on a; 2 on b."}},
			{cluster{broken: errors.New("disk on fire")}, "1 problem", []string{"Disk on fire."}},
			{cluster{status: clone, broken: errors.New("this machine is a copy")}, "This machine takes no part in the cluster",
				[]string{"This machine is a copy of a, and takes no part in the cluster."}},
		} {
			v := tt.c.overview().Look(t.Context())
			var causes []string
			for _, f := range v.Findings {
				causes = append(causes, f.Cause)
			}
			if v.Verdict != tt.verdict || !reflect.DeepEqual(causes, tt.causes) {
				t.Errorf("%q\n%q\nwant %q\n%q", v.Verdict, causes, tt.verdict, tt.causes)
			}
		}
	})
}

// TestSince checks that a dead host's containers and time of death are remembered, and that a fault which predates the
// first view has no start time.
func TestSince(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		changed := make(chan struct{}, 1)
		c := &cluster{status: hosts("a", "b", "c!"), report: map[string]Report{"a": {}, "b": {Containers: []Container{newContainer("db", "running", time.Now())}}}}
		o := c.overview()
		o.cfg.Changed = changed
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go o.Run(ctx)
		synctest.Wait()

		died := time.Now().Add(10 * time.Second)
		time.Sleep(10 * time.Second) //nolint:forbidigo // virtual time
		c.status = hosts("a", "b!", "c!")
		changed <- struct{}{}
		synctest.Wait()
		time.Sleep(20 * time.Minute) //nolint:forbidigo // virtual time
		v := o.Look(ctx)
		for i, want := range []string{"Host b is down; it was running 1 container.", "Host c is down."} {
			f := v.Findings[i]
			since := died // not the poll before, which may be a minute earlier
			if i == 1 {
				since = time.Time{}
			}
			if f.Cause != want || !f.Since.Equal(since) {
				t.Errorf("%+v, want %q since %s", f, want, since)
			}
		}

		if b := v.Hosts[1]; b.Up() || len(b.Report.Containers) != 1 {
			t.Errorf("%+v", b)
		}

		c.status = hosts("a", "b", "c!")
		time.Sleep(maxAge) //nolint:forbidigo // virtual time
		if v := o.Look(ctx); len(v.Findings) != 1 || v.Hosts[1].Silent != "" {
			t.Errorf("after it came back: %+v", v.Findings)
		}
	})
}

// A change of the members makes each manager ask one host, not all.
func TestChangeOfTheStateEndsTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := (&cluster{status: hosts("a")}).overview()
		var revision store.Revision
		views := 0
		o.cfg.Revision = func(context.Context) store.Revision { return revision }
		o.cfg.Found = func(context.Context) []api.Finding {
			views++
			return nil
		}

		for _, revision = range []store.Revision{1, 1, 2, 2} {
			o.Look(t.Context())
		}
		if views != 2 {
			t.Errorf("%d views were made of two revisions", views)
		}
	})
}

func TestPollsOnlyNewcomers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{status: hosts("a", "b", "c")}
		changed, asked := make(chan struct{}), make(chan string, 10)
		o := New(Config{Cluster: c, Services: c, Changed: changed, Ask: func(_ context.Context, node string, _ Request) (Report, error) {
			asked <- node
			return Report{}, nil
		}})
		go o.Run(t.Context())

		expect := func(want ...string) {
			t.Helper()
			synctest.Wait()

			var got []string
			for len(asked) > 0 {
				got = append(got, <-asked)
			}
			if slices.Sort(got); !slices.Equal(got, want) {
				t.Errorf("with %v, it asked %q, want %q", c.status.Nodes, got, want)
			}
		}
		change := func(now ...string) {
			c.status = hosts(now...)
			changed <- struct{}{}
		}

		expect("a", "b", "c")
		change("a", "b", "c!", "d")
		expect("d")
		change("a", "b", "c", "d")
		expect("c")
		time.Sleep(pollInterval) //nolint:forbidigo // virtual time
		expect("a", "b", "c", "d")
	})
}

// TestServices checks what is said of a service in each state.
func TestServices(t *testing.T) {
	var (
		starting = servicestatus.Replica{State: servicestatus.Starting, Reason: "not ready"}
		failing  = servicestatus.Replica{State: servicestatus.Failing, Reason: "exit 3", Task: "t1"}
		looping  = servicestatus.Replica{State: servicestatus.Serving, Host: "a", Reason: "out of memory", CrashLooping: true}
		outdated = servicestatus.Replica{State: servicestatus.Serving, Reason: "no such image"}
	)
	of := func(serving uint64, replicas ...servicestatus.Replica) servicestatus.Count {
		return servicestatus.Count{Serving: serving, Wanted: uint64(len(replicas)), Replicas: replicas}
	}

	for _, tt := range []struct {
		count  servicestatus.Count
		update swarm.UpdateState
		want   string
	}{
		{of(1, looping, starting, failing), "completed", "1 service keeps failing|Service web has 1 of 3 replicas: out of memory."},
		{of(1, outdated, starting, failing), "completed", "1 service lacks replicas|Service web has 1 of 3 replicas: exit 3.|t1 says|    no"},
		{of(1, looping), "completed", "1 service keeps failing|Service web keeps failing on a: out of memory."},
		{of(1, outdated), "paused", "1 update stalled|Service web has paused its update: no such image."},
		{of(1, outdated), "updating", "1 update stalled|Service web cannot finish its update: no such image."},
		{of(1, outdated), "rollback_completed", "All is well: no containers running"},
		{of(0), "completed", "1 service lacks replicas|Service web runs nowhere: no active host meets its constraints."},
	} {
		s := &object.Service{Update: &swarm.UpdateStatus{State: tt.update, Message: "a message"}}
		s.Spec.Name, s.Spec.Mode.Global = "web", &swarm.GlobalService{}
		o := (&cluster{status: hosts("a"), services: []servicestatus.Service{{Service: s, Count: tt.count}}}).overview()
		o.cfg.Tail = func(_ context.Context, task string, _ int) string { return task + " says\n\x1b[2J no\n" }

		got, findings := o.Health(t.Context())
		for _, f := range findings {
			got = strings.Join(append([]string{got, f.Cause}, f.Log...), "|")
		}
		if got != tt.want {
			t.Errorf("%s\nwant %s", got, tt.want)
		}

		if view := fmt.Sprint(o.Look(t.Context())); strings.Contains(view, "says") {
			t.Errorf("the page can see a replica's output: %s", view)
		}
	}
}

func TestCureOfAPausedReplica(t *testing.T) {
	paused := servicestatus.Replica{State: servicestatus.Down, Reason: "its container is paused", UnpauseCommand: "minictl compose -p shop unpause db"}
	db := servicestatus.Service{Service: &object.Service{}, Count: servicestatus.Count{Wanted: 1, Replicas: []servicestatus.Replica{paused}}}
	o := (&cluster{status: hosts("a"), services: []servicestatus.Service{db}}).overview()
	if _, findings := o.Health(t.Context()); len(findings) != 1 || findings[0].Cure != paused.UnpauseCommand {
		t.Errorf("%+v", findings)
	}
}

// TestElsewhere looks up other hosts' containers by name and ID.
func TestElsewhere(t *testing.T) {
	mine, theirs := newContainer("mine", "running", time.Time{}), newContainer("theirs", "exited", time.Time{})
	theirs.ID, theirs.Networks = "0123456789abcdef", []Endpoint{{Name: "shop"}}
	c := &cluster{status: hosts("a", "b", "c"), report: map[string]Report{"a": {Containers: []Container{mine}}, "b": {Containers: []Container{theirs}}}}
	c.status.Self = "a"
	o := c.overview()
	for ref, want := range map[string][]string{"theirs": {"b"}, "/theirs": {"b"}, "0123456789ab": {"b"}, "0123": nil, "mine": nil, "the": nil, "": nil} {
		if got := o.Elsewhere(t.Context(), ref); !reflect.DeepEqual(got, want) {
			t.Errorf("%q: %q, want %q", ref, got, want)
		}
	}
	all := o.Everywhere(t.Context())
	if len(all) != 2 || all[1].Host != "b" || all[1].Name != "theirs" || !reflect.DeepEqual(all[1].Networks, []string{"shop"}) {
		t.Errorf("%+v", all)
	}
}

// TestPorts checks that only ingress ports count as open on every host.
func TestPorts(t *testing.T) {
	s := &object.Service{}
	s.Endpoint.Ports = []api.ServicePort{
		{PortConfig: swarm.PortConfig{Protocol: "tcp", PublishedPort: 8080, TargetPort: 80}}, {PortConfig: swarm.PortConfig{Protocol: "udp", TargetPort: 53, PublishMode: "host"}},
	}
	s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelRunOptions: `{"HostConfig": {"PortBindings": {
		"5432/tcp": [{"HostIp": "127.0.0.1", "HostPort": "5432"}], "81/tcp": [{"HostIp": "0.0.0.0"}, {"HostIp": "::"}]}}}`}}
	s.SetSpec(s.Spec)

	got := describeService(servicestatus.Service{Service: s})
	if text := fmt.Sprint(got.Ports, got.HostPorts); text != "[8080→80] [auto→81 127.0.0.1:5432→5432 auto→53/udp]" {
		t.Error(text)
	}
}

// In a large cluster, the changes that make up a join cause one poll, after the join.
func TestPollsAfterAJoin(t *testing.T) {
	for size, want := range map[int][2]int32{5: {3, 3}, 50: {0, 1}} {
		synctest.Test(t, func(t *testing.T) {
			c := &countedPolls{cluster: cluster{status: hosts(strings.Split(strings.Repeat("a", size), "")...)}}
			changed := wait.NewWakeup()
			go New(Config{Cluster: c, Changed: changed}).Run(t.Context())
			synctest.Wait()
			c.polls.Store(0)

			for range 3 {
				changed.Send()
				<-time.After(time.Second / 2)
			}
			during := c.polls.Load()

			<-time.After(pollInterval / 2)
			if got := [2]int32{during, c.polls.Load()}; got != want {
				t.Errorf("%d hosts: %v polls during the join and in all, want %v", size, got, want)
			}
		})
	}
}

type countedPolls struct {
	cluster
	polls atomic.Int32
}

func (c *countedPolls) BriefStatus(context.Context) api.ClusterStatus {
	c.polls.Add(1)
	return c.status
}

func TestSinceComesFromTheHistory(t *testing.T) {
	start := time.Now().Add(-time.Hour)
	o := (&cluster{status: hosts("a", "b!")}).overview()
	o.cfg.Starts = func() map[string]time.Time { return map[string]time.Time{"host-down/b": start} }

	if f := o.Look(t.Context()).Findings[0]; !f.Since.Equal(start) {
		t.Errorf("%s since %v, want %v", f.Key(), f.Since, start)
	}
}
