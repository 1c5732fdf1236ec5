package control

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func inspect(t *testing.T, c *Control, ref string) swarm.Service {
	t.Helper()
	s, err := c.ServiceInspect(t.Context(), ref, false)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestCreate: what a spec leaves open is filled in as docker does, and all else comes back.
func TestCreate(t *testing.T) {
	c := newControl(t)
	s := web()
	s.Name = ""
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop", Aliases: []string{"www"}}}
	s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 80}, swarm.PortConfig{TargetPort: 81, PublishedPort: 30000})
	s.UpdateConfig = &swarm.UpdateConfig{}
	created, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{RegistryAuth: "secret"})
	if err != nil {
		t.Fatal(err)
	}

	got := inspect(t, c, created.ID)
	spec := got.Spec
	if !dnsName.MatchString(spec.Name) || spec.Labels == nil || *spec.Mode.Replicated.Replicas != 1 || spec.TaskTemplate.Runtime != "container" ||
		spec.EndpointSpec.Mode != "vip" || spec.EndpointSpec.Ports[0] != (swarm.PortConfig{TargetPort: 80, Protocol: "tcp", PublishMode: "ingress"}) ||
		spec.UpdateConfig.FailureAction != "pause" || spec.UpdateConfig.Order != "stop-first" || spec.UpdateConfig.Parallelism != 0 {
		t.Errorf("%+v", spec)
	}

	if n := spec.TaskTemplate.Networks[0]; n.Target != "net1" || n.Aliases[0] != "www" {
		t.Errorf("network %+v", n)
	}
	if e := got.Endpoint; e.Ports[0].PublishedPort != 30001 || e.VirtualIPs[0].Addr.String() != "10.0.0.2/24" || e.VirtualIPs[0].NetworkID != "net1" {
		t.Errorf("endpoint %+v", e)
	}

	full, err := c.ServiceInspect(t.Context(), spec.Name, true)
	if err != nil {
		t.Fatal(err)
	}
	if ct, r := full.Spec.TaskTemplate.ContainerSpec, full.Spec.TaskTemplate.RestartPolicy; *ct.StopGracePeriod != 10*time.Second || r.Condition != "any" ||
		*r.Delay != 5*time.Second || *r.MaxAttempts != 0 || r.Window != nil || full.Spec.RollbackConfig.Parallelism != 1 || full.Spec.UpdateConfig.Parallelism != 0 ||
		full.Spec.UpdateConfig.Monitor != 5*time.Second {
		t.Errorf("with defaults: %+v", full.Spec)
	}
}

// TestHostNetwork: the CLI names the network by the ID that it has on the host that is asked; each host has its own.
func TestHostNetwork(t *testing.T) {
	c := newControl(t)
	s := web()
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "own1"}}
	made, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{})
	if err != nil || len(made.Warnings) > 0 {
		t.Fatal(made, err)
	}
	got := inspect(t, c, "web")
	if n := got.Spec.TaskTemplate.Networks; len(n) != 1 || n[0].Target != "host" || len(got.Endpoint.VirtualIPs) != 0 {
		t.Errorf("networks %+v, endpoint %+v", n, got.Endpoint)
	}
	if _, err := c.ServiceUpdate(t.Context(), "web", got.Version.Index, got.Spec, api.ServiceOptions{}); err != nil {
		t.Errorf("its own spec, posted again: %v", err)
	}
}

// TestUpdate follows a service through updates and back.
func TestUpdate(t *testing.T) {
	c := newControl(t)
	s := web()
	s.EndpointSpec = ports(swarm.PortConfig{TargetPort: 80})
	if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{RegistryAuth: "one"}); err != nil {
		t.Fatal(err)
	}

	update := func(o api.ServiceOptions, change func(*swarm.ServiceSpec)) swarm.Service {
		t.Helper()
		now := inspect(t, c, "web")
		change(&now.Spec)
		if _, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, o); err != nil {
			t.Fatal(err)
		}
		next := inspect(t, c, "web")
		if next.Version.Index <= now.Version.Index {
			t.Errorf("version %d after %d", next.Version.Index, now.Version.Index)
		}
		return next
	}

	stored := func() *object.Service {
		t.Helper()
		s, err := serviceKind.one(t.Context(), c.records(), "web")
		if err != nil {
			t.Fatal(err)
		}
		return s
	}

	got := update(api.ServiceOptions{}, func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(3)) })
	if got.UpdateStatus != nil || stored().Version != 2 || c.Credentials().openAuth(stored().Auth) != "one" {
		t.Errorf("more replicas: %+v, %+v", got.UpdateStatus, stored())
	}
	got = update(api.ServiceOptions{RegistryAuth: "two"}, func(s *swarm.ServiceSpec) {
		s.TaskTemplate.ContainerSpec.Image = "shop:2"
		s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "back"}}
	})
	if u := got.UpdateStatus; u == nil || u.State != "updating" || u.Message != "update in progress" || u.StartedAt == nil || u.CompletedAt != nil {
		t.Errorf("another image: %+v", u)
	}
	if got.Endpoint.Ports[0].PublishedPort != 30000 || got.PreviousSpec.TaskTemplate.ContainerSpec.Image != "shop:1" || got.Endpoint.VirtualIPs[0].NetworkID != "net2" {
		t.Errorf("%+v", got)
	}

	got = update(api.ServiceOptions{Rollback: "previous"}, func(*swarm.ServiceSpec) {})
	if u := got.UpdateStatus; u.State != "rollback_started" || u.Message != "manually requested rollback" || got.Spec.TaskTemplate.ContainerSpec.Image != "shop:1" ||
		got.PreviousSpec.TaskTemplate.ContainerSpec.Image != "shop:2" || c.Credentials().openAuth(stored().Auth) != "one" || stored().Version != 4 {
		t.Errorf("back: %+v, %+v", u, stored())
	}
	got = update(api.ServiceOptions{Rollback: "previous"}, func(*swarm.ServiceSpec) {})
	if got.Spec.TaskTemplate.ContainerSpec.Image != "shop:2" || c.Credentials().openAuth(stored().Auth) != "two" {
		t.Errorf("back and forth: %+v", stored())
	}
}

// TestJobRunsAgain: each update of a job is a run of its own.
func TestJobRunsAgain(t *testing.T) {
	c := newControl(t)
	s := web()
	s.Mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: new(uint64(2))}
	if _, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	now := inspect(t, c, "web")
	if *now.Spec.Mode.ReplicatedJob.TotalCompletions != 2 || now.JobStatus.JobIteration.Index != 0 || now.JobStatus.LastExecution.IsZero() {
		t.Errorf("%+v", now)
	}

	if _, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}
	if now = inspect(t, c, "web"); now.JobStatus.JobIteration.Index != 1 || now.UpdateStatus != nil {
		t.Errorf("%+v", now)
	}
}

// Only services that would drop requests get the warning.
func TestWarning(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*swarm.ServiceSpec)
		warns  bool
	}{
		"a port":      {func(*swarm.ServiceSpec) {}, true},
		"no port":     {func(s *swarm.ServiceSpec) { s.EndpointSpec = nil }, false},
		"two":         {func(s *swarm.ServiceSpec) { s.Mode.Replicated.Replicas = new(uint64(2)) }, false},
		"start first": {func(s *swarm.ServiceSpec) { s.UpdateConfig = &swarm.UpdateConfig{Order: "start-first"} }, false},
		"host port":   {func(s *swarm.ServiceSpec) { s.EndpointSpec.Ports[0].PublishMode = "host" }, false},
	} {
		s := web()
		s.EndpointSpec, s.Mode.Replicated = ports(swarm.PortConfig{TargetPort: 80}), &swarm.ReplicatedService{}
		tt.change(&s)
		got, err := newControl(t).ServiceCreate(t.Context(), s, api.ServiceOptions{})
		if err != nil || (len(got.Warnings) == 1 && strings.Contains(got.Warnings[0], "--update-order start-first")) != tt.warns {
			t.Errorf("%s: %v, %v", name, got.Warnings, err)
		}
	}
}

// TestLists holds the filters and the counts of lists.
func TestLists(t *testing.T) {
	c, ctx := newControl(t), t.Context()
	for id, spec := range map[string]swarm.ServiceSpec{"aa1": web(), "aa2": web(), "bb": web()} {
		spec.Name, spec.Labels = "web-"+id, map[string]string{"id": id}
		if err := normalise(&spec); err != nil {
			t.Fatal(err)
		}
		put(t, c, object.KeyService+id, object.Service{ID: id, Spec: spec, Version: 1})
	}

	if _, err := c.ServiceInspect(ctx, "aa", false); err == nil || err.Error() != "service aa is ambiguous (2 matches found)" || !is400(err) {
		t.Error(err)
	}

	current := object.Task{ID: "t1", Service: "aa1", Name: "web-aa1", Slot: 1, Node: "node1", Version: 1, Desired: "running", Labels: map[string]string{"id": "aa1"}}
	put(t, c, object.KeyTask+"t1", current)
	put(t, c, object.KeyStatus+"t1", object.Status{Node: "node1", State: "running"})
	current.ID, current.Version, current.Desired = "t2", 0, "shutdown" // being stopped
	put(t, c, object.KeyTask+"t2", current)
	put(t, c, object.KeyStatus+"t2", object.Status{Node: "node1", State: "running"})
	put(t, c, object.KeyTask+"t3", object.Task{ID: "t3", Service: "gone", Name: "old", Slot: 2, Desired: "running", Waiting: "no suitable node (1 node not available for new tasks)"})

	one := func(key, value string) api.Filters { return api.Filters{key: {value: true}} }
	for _, tt := range []struct {
		f    api.Filters
		want string
	}{
		{nil, "aa1 aa2 bb"}, {one("id", "aa"), "aa1 aa2"}, {one("name", "web-b"), "bb"}, {one("label", "id=bb"), "bb"}, {one("label", "id"), "aa1 aa2 bb"},
		{one("mode", "global"), ""}, {one("mode", "replicated"), "aa1 aa2 bb"}, {one("runtime", "plugin"), ""},
	} {
		list, err := reporter(c).ServiceList(ctx, tt.f, true)
		var ids []string
		for _, s := range list {
			ids = append(ids, s.ID)
			if want := map[string]uint64{"aa1": 1}[s.ID]; *s.ServiceStatus != (swarm.ServiceStatus{RunningTasks: want, DesiredTasks: 1}) {
				t.Errorf("%s: %+v", s.ID, s.ServiceStatus)
			}
		}
		if got := strings.Join(ids, " "); err != nil || got != tt.want {
			t.Errorf("services %v: %s, %v; want %s", tt.f, got, err, tt.want)
		}
	}

	for _, tt := range []struct {
		f    api.Filters
		want string
	}{
		{nil, "t1 t2 t3"}, {one("service", "web-aa1"), "t1 t2"}, {one("service", "bb"), ""}, {one("node", "host1"), "t1 t2"}, {one("desired-state", "running"), "t1 t3"},
		{one("label", "id=aa1"), "t1 t2"}, {one("_up-to-date", "true"), "t1"}, {one("name", "web-aa1.1"), "t1 t2"}, {one("id", "t3"), "t3"},
	} {
		list, err := reporter(c).TaskList(ctx, tt.f)
		var ids []string
		for _, s := range list {
			ids = append(ids, s.ID)
		}
		if got := strings.Join(ids, " "); err != nil || got != tt.want {
			t.Errorf("tasks %v: %s, %v; want %s", tt.f, got, err, tt.want)
		}
	}

	for text, f := range map[string]api.Filters{
		"service nope not found": one("service", "nope"), "node nope not found": one("node", "nope"), "Invalid desired-state filter: 'x'": one("desired-state", "x"),
	} {
		if _, err := reporter(c).TaskList(ctx, f); err == nil || err.Error() != text {
			t.Errorf("%v, want %s", err, text)
		}
	}

	if v, err := reporter(c).TaskInspect(ctx, "t3"); err != nil || v.Status.State != "pending" || v.Status.Message != "pending task scheduling" || !strings.HasPrefix(v.Status.Err, "no suitable node") {
		t.Errorf("%+v, %v", v.Status, err)
	}
}

// A port of a service that something else has on one host is told by the task there, or else by the oldest.
func TestClosedPorts(t *testing.T) {
	c := newControl(t)
	for id, task := range map[string]object.Task{
		"t1": {Name: "web", Node: "other", Desired: "running"}, "t2": {Name: "web", Node: "node1", Desired: "running"},
		"t3": {Name: "db", Node: "other", Desired: "running"}, "t4": {Name: "db", Node: "other", Desired: "shutdown"},
	} {
		task.ID = id
		put(t, c, object.KeyTask+id, task)
		put(t, c, object.KeyStatus+id, object.Status{Node: task.Node, State: swarm.TaskStateRunning})
	}

	put(t, c, object.KeyPorts+"node1", []object.ClosedPort{{Service: "web", Port: "80/tcp", Why: "nginx has it"}, {Service: "db", Port: "5432/tcp", Why: "so has it"}})
	put(t, c, object.KeyPorts+"node2", []object.ClosedPort{{Service: "web", Port: "80/tcp", Why: "it is taken"}})
	list, err := reporter(c).TaskList(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}

	for i, want := range []string{"port 80/tcp is not open on node2: it is taken", "port 80/tcp is not open on host1: nginx has it", "port 5432/tcp is not open on host1: so has it", ""} {
		if got := list[i]; got.Status.Err != want || got.Status.State != "running" {
			t.Errorf("%s is %s: %q, want %q", got.ID, got.Status.State, got.Status.Err, want)
		}
	}
}

// TestRemove: a service's tasks are marked with its end, so that its network can be removed at once.
func TestRemove(t *testing.T) {
	c := newControl(t)
	s := web()
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "shop"}}
	created, err := c.ServiceCreate(t.Context(), s, api.ServiceOptions{})
	if err != nil {
		t.Fatal(err)
	}

	put(t, c, object.KeyTask+"t1", object.Task{ID: "t1", Service: created.ID, Desired: "running", Spec: inspect(t, c, "web").Spec.TaskTemplate})
	put(t, c, object.KeyTask+"t2", object.Task{ID: "t2", Service: "other", Desired: "running"})
	if err := c.ServiceRemove(t.Context(), "web"); err != nil {
		t.Fatal(err)
	}

	for id, want := range map[string]swarm.TaskState{"t1": "remove", "t2": "running"} {
		if v, err := reporter(c).TaskInspect(t.Context(), id); err != nil || v.DesiredState != want {
			t.Errorf("%s: %s, %v", id, v.DesiredState, err)
		}
	}

	if err := c.ServiceRemove(t.Context(), "web"); !is404(err) {
		t.Error(err)
	}
}

// TestRemoveLarge: more tasks than fit into one write are no reason to keep a service.
func TestRemoveLarge(t *testing.T) {
	c := newControl(t)
	created, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 30 {
		spec := swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Env: []string{"A=" + strings.Repeat("a", 50_000)}}}
		id := "t" + strconv.Itoa(i)
		put(t, c, object.KeyTask+id, object.Task{ID: id, Service: created.ID, Desired: "running", Spec: spec})
	}
	if err := c.ServiceRemove(t.Context(), "web"); err != nil {
		t.Error(err)
	}
}

// TestEvents: what happens to services, secrets and configs is said in docker's words, and nothing about those that were there.
func TestEvents(t *testing.T) {
	c := newControl(t)
	old := web()
	old.Name = "old"
	if _, err := c.ServiceCreate(t.Context(), old, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	heard := make(chan events.Message, 9)
	c.Events(t.Context(), append(kinds.Base(), Kinds(c)...), func(m events.Message) { heard <- m })
	next := func(want string, attrs map[string]string) {
		t.Helper()
		select {
		case m := <-heard:
			if got := string(m.Type) + " " + string(m.Action) + " " + m.Scope; got != want+" swarm" || !sameJSON(m.Actor.Attributes, attrs) {
				t.Errorf("%s %v, want %s %v", got, m.Actor.Attributes, want, attrs)
			}
		case <-time.After(5 * time.Second):
			t.Fatalf("no %s", want)
		}
	}

	if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	next("service create", map[string]string{"name": "web"})
	now := inspect(t, c, "web")
	now.Spec.TaskTemplate.ContainerSpec.Image, now.Spec.Mode.Replicated.Replicas = "shop:2", new(uint64(2))
	if _, err := c.ServiceUpdate(t.Context(), "web", now.Version.Index, now.Spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	next("service update", map[string]string{
		"name": "web", "image.old": "shop:1", "image.new": "shop:2", "replicas.old": "1", "replicas.new": "2", "updatestate.new": "updating",
	})

	if err := c.ServiceRemove(t.Context(), "web"); err != nil {
		t.Fatal(err)
	}
	next("service remove", map[string]string{"name": "web"})

	a := swarm.Annotations{Name: "key"}
	if _, err := c.Contents().SecretCreate(t.Context(), swarm.SecretSpec{Annotations: a, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}

	next("secret create", map[string]string{"name": "key"})
	if _, err := c.Contents().ConfigCreate(t.Context(), swarm.ConfigSpec{Annotations: a, Data: []byte("x")}); err != nil {
		t.Fatal(err)
	}

	next("config create", map[string]string{"name": "key"})
	config, err := c.Contents().ConfigInspect(t.Context(), "key")
	if err != nil {
		t.Fatal(err)
	}

	config.Spec.Labels["a"] = "b"
	if err := c.Contents().ConfigUpdate(t.Context(), "key", config.Version.Index, config.Spec); err != nil {
		t.Fatal(err)
	}

	next("config update", map[string]string{"name": "key"})
	if config, err = c.Contents().ConfigInspect(t.Context(), "key"); err != nil || string(config.Spec.Data) != "x" || config.Spec.Labels["a"] != "b" {
		t.Errorf("%+v, %v", config, err)
	}
	if err := c.Contents().SecretRemove(t.Context(), "key"); err != nil {
		t.Fatal(err)
	}
	next("secret remove", map[string]string{"name": "key"})
}

// A rebalance is asked of the leader, for replicas alone.
func TestRebalance(t *testing.T) {
	t.Parallel()
	c := newControl(t)
	if err := c.ServiceRebalance(t.Context(), "web"); !is404(err) {
		t.Errorf("no such service: %v", err)
	}

	global := web()
	global.Name, global.Mode, global.EndpointSpec = "agent", swarm.ServiceMode{Global: &swarm.GlobalService{}}, nil
	for _, spec := range []swarm.ServiceSpec{web(), global} {
		if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	if err := c.ServiceRebalance(t.Context(), "agent"); err == nil || !strings.Contains(err.Error(), "agent is global") {
		t.Errorf("a global service: %v", err)
	}
	if err := c.ServiceRebalance(t.Context(), "web"); err != nil {
		t.Fatal(err)
	}

	all, err := object.Services(t.Context(), c.Store, false)
	if err != nil {
		t.Fatal(err)
	}

	for _, s := range all {
		if s.Rebalance != (s.Spec.Name == "web") {
			t.Errorf("%s: rebalance %v", s.Spec.Name, s.Rebalance)
		}
	}
}

func TestOnlyANewSpecOutdatesAVersion(t *testing.T) {
	c := newControl(t)
	if _, err := c.ServiceCreate(t.Context(), web(), api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	progress := func(s *object.Service) { s.Update = &swarm.UpdateStatus{State: swarm.UpdateStateCompleted} }
	rollback := func(s *object.Service) { s.Version++ }
	for name, tt := range map[string]struct {
		writes   []func(*object.Service)
		accepted bool
	}{
		"progress":                {[]func(*object.Service){progress, progress}, true},
		"progress, then rollback": {[]func(*object.Service){progress, rollback}, false},
		"rollback, then progress": {[]func(*object.Service){rollback, progress}, false},
	} {
		read := inspect(t, c, "web").Version.Index
		for _, write := range tt.writes {
			all, err := object.Services(t.Context(), c.Store, true)
			if err != nil {
				t.Fatal(err)
			}
			write(all[0])
			put(t, c, object.KeyService+all[0].ID, all[0])
		}

		if _, err := c.ServiceUpdate(t.Context(), "web", read, web(), api.ServiceOptions{}); (err == nil) != tt.accepted {
			t.Errorf("update after %s: %v", name, err)
		}
		if _, err := c.ServiceUpdate(t.Context(), "web", read, web(), api.ServiceOptions{}); err == nil {
			t.Errorf("after %s, a second update of the same version is accepted", name)
		}
	}
}
