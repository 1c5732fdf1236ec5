package compose

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/servicewatch"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

func named(name string, mounts ...mount.Mount) service {
	s := service{name: name}
	s.Service.ID, s.Service.Spec.Name, s.Wanted = name, "shop_"+name, 1
	s.Service.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Mounts: mounts}
	return s
}

func TestOrder(t *testing.T) {
	order := graph{
		"shop_web":   {{Service: "shop_db", Condition: api.ConditionHealthy}},
		"shop_proxy": {{Service: "shop_web", Condition: api.ConditionStarted}},
	}

	for backward, want := range map[bool]string{false: "[db] [] [web] [proxy]", true: "[proxy] [] [web] []"} {
		steps := []*step{{service: named("db")}, {service: named("web")}, {service: named("proxy")}}
		runner := changeRunner{project: &project{global: &global{}}, steps: steps, order: order, change: change{stopsReplicas: backward}}
		var rounds []string
		for round := range 4 {
			var names []string
			for _, st := range steps { // each takes a round to start, and another to be done
				st.done = st.Started > 0
				if st.begun {
					st.Started = 1
				}
				if st.done {
					st.Running = 1
				}
				st.verdict.Replicas = st.ReplicaCount
			}
			for _, st := range runner.dueSteps() {
				st.begun, names = true, append(names, st.name)
			}
			rounds = append(rounds[:round], fmt.Sprint(names))
		}

		if got := strings.Join(rounds, " "); got != want {
			t.Errorf("backward %v: got %s, want %s", backward, got, want)
		}
	}
}

func TestDependentWaitsForCompletion(t *testing.T) {
	migrate := &step{service: named("migrate"), begun: true, done: true}
	runner := changeRunner{
		project: &project{global: &global{}}, steps: []*step{migrate, {service: named("web")}},
		order: graph{"shop_web": {{Service: "shop_migrate", Condition: api.ConditionCompleted}}},
	}
	for completed := range 2 {
		migrate.verdict.Replicas = api.ReplicaCount{Wanted: 1, Started: 1, Running: 1 - completed, Completed: completed}
		if due := runner.dueSteps(); len(due) != completed {
			t.Errorf("%d steps are due with %+v", len(due), migrate.verdict.Replicas)
		}
	}
}

func TestDependentWaitsForOldReplicasToStop(t *testing.T) {
	db := &step{service: named("db"), begun: true}
	db.verdict.Replicas = api.ReplicaCount{Wanted: 1, Started: 1, Running: 1}
	runner := changeRunner{
		project: &project{global: &global{}}, steps: []*step{db, {service: named("web")}},
		order: graph{"shop_web": {{Service: "shop_db", Condition: api.ConditionHealthy}}},
	}
	if len(runner.dueSteps()) > 0 {
		t.Error("web begins before db is done")
	}
}

func TestLateFailureMattersOnlyToWaitingDependents(t *testing.T) {
	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Verdicts": {"seed": {"State": "failed", "Code": "stopped", "Replicas": {"Wanted": 1, "Started": 1}}}}`)
	}))
	defer daemon.Close()
	cl, err := client.New(client.WithHost("tcp://" + daemon.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}

	for condition, wantErr := range map[api.Condition]bool{api.ConditionStarted: false, api.ConditionCompleted: true} {
		runner := changeRunner{
			project: &project{global: &global{}},
			poller:  servicewatch.NewPoller(clusterapi.New(cl)),
			steps:   []*step{{service: named("seed"), begun: true, done: true}, {service: named("web")}},
			order:   graph{"shop_web": {{Service: "shop_seed", Condition: condition, Required: true}}},
		}
		if err := runner.checkVerdicts(t.Context()); (err != nil) != wantErr {
			t.Errorf("%s: %v", condition, err)
		}
	}

	var warnings strings.Builder
	optional := changeRunner{
		project: &project{global: &global{c: console.New(http.NoBody, &warnings, &warnings)}},
		poller:  servicewatch.NewPoller(clusterapi.New(cl)),
		steps:   []*step{{service: named("seed"), begun: true}, {service: named("web")}},
		order:   graph{"shop_web": {{Service: "shop_seed", Condition: api.ConditionHealthy}}},
	}
	if err := optional.checkVerdicts(t.Context()); err != nil || len(optional.dueSteps()) != 1 || warnings.Len() == 0 {
		t.Errorf("a dependency that is not required: %v, warnings %q", err, &warnings)
	}
}

func task(id string, slot int, node string, state swarm.TaskState) swarm.Task {
	t := swarm.Task{ID: id, ServiceID: "web", Slot: slot, NodeID: node, DesiredState: swarm.TaskStateRunning}
	t.CreatedAt, t.Status = time.Unix(int64(id[0]), 0), swarm.TaskStatus{State: state, ContainerStatus: &swarm.ContainerStatus{ContainerID: id}}
	return t
}

func TestReplicasAreThoseThatCount(t *testing.T) {
	hosts := []host{{"up", "h1", true}, {"down", "h2", false}}
	var got []string
	for _, r := range replicasOf([]service{named("web")}, []swarm.Task{
		task("a", 1, "up", swarm.TaskStateFailed), task("b", 1, "up", swarm.TaskStateRunning), task("c", 1, "up", swarm.TaskStateStarting),
		task("d", 2, "down", swarm.TaskStateRunning), task("e", 2, "up", swarm.TaskStateRunning),
		task("f", 3, "down", swarm.TaskStateRunning),
		task("g", 10, "up", swarm.TaskStateFailed), task("h", 10, "up", swarm.TaskStateShutdown),
	}, hosts) {
		got = append(got, fmt.Sprint(r.name(), " ", r.id(), " ", r.state()))
	}

	if want := "web-1 c running, web-1 b running, web-2 e running, web-3 f unknown, web-10 h exited"; strings.Join(got, ", ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}

func TestWaitingEnds(t *testing.T) {
	failed := func(ids ...string) (out []swarm.Task) {
		for _, id := range ids {
			out = append(out, task(id, 1, "up", swarm.TaskStateFailed))
		}
		return out
	}
	pending := task("p", 1, "", swarm.TaskStatePending)
	pending.Status.Err = "no suitable node"

	for _, tt := range []struct {
		tasks  []swarm.Task
		update swarm.UpdateState
		want   string
	}{
		{failed("0", "a", "b"), swarm.UpdateStateUpdating, "<nil>"},
		{failed("0"), swarm.UpdateStateRollbackCompleted, "<nil>"},
		{failed("a", "b", "c"), swarm.UpdateStateUpdating, "web has failed: failed"},
		{failed("a"), swarm.UpdateStateRollbackStarted, "is rolled back"},
		{[]swarm.Task{pending}, swarm.UpdateStateUpdating, "no suitable node"},
	} {
		st := &step{service: named("web")}
		st.Awaited, st.Service.UpdateStatus = "p", &swarm.UpdateStatus{State: tt.update}

		request := api.VerdictRequest{EarlierTasks: []string{"0"}, Services: []api.WatchedService{
			{Service: "web", EarlierUpdate: &swarm.UpdateStatus{State: swarm.UpdateStateRollbackCompleted}},
		}}
		tasks := append(tt.tasks, task("p", 1, "up", swarm.TaskStateStarting)) // awaited, unless the row has a pending task
		for _, now := range []int64{1, 60} {
			response, err := verdict.Respond(request, verdict.ClusterState{Now: time.Unix(now, 0), Services: []api.Rollout{st.Rollout}, Tasks: tasks})
			if err != nil {
				t.Fatal(err)
			}
			request.History = response.History
			st.verdict = response.Verdicts["web"]
		}
		if err := st.verdictError(); !strings.Contains(fmt.Sprint(err), tt.want) {
			t.Errorf("%d tasks, %s: got %v, want %s", len(tt.tasks), tt.update, err, tt.want)
		}
	}
}

func TestWhichVolumesAreTheProjects(t *testing.T) {
	own := &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
	db := named("db", mount.Mount{Type: mount.TypeVolume, Source: "shop_data", VolumeOptions: own},
		mount.Mount{Type: mount.TypeVolume, Source: "shop_db_tmp-0a1b2c.{{.Task.Slot}}", VolumeOptions: own},
		mount.Mount{Type: mount.TypeVolume, Source: "{{.Service.Name}}-{{.Task.Slot}}", VolumeOptions: own}, // of stack deploy
		mount.Mount{Type: mount.TypeVolume, Source: "shop_external"})

	p := &project{name: "shop"}
	for _, tt := range []struct {
		name, stack string
		ofDB, ofAll bool
	}{
		{"shop_data", "shop", true, true},
		{"shop_data", "", true, true},
		{"shop_data", "blog", false, false},
		{"shop_db_tmp-0a1b2c.2", "shop", true, true},
		{"shop_cache", "shop", false, true},
		{"shop_cache", "", false, false},
		{"shop_external", "shop", false, false},
	} {
		v := volume.Volume{Name: tt.name, Labels: map[string]string{api.LabelStack: tt.stack}}
		if ofDB, ofAll := p.claimOf([]service{db}, false).covers(v), p.claimOf([]service{db}, true).covers(v); ofDB != tt.ofDB || ofAll != tt.ofAll {
			t.Errorf("%+v: got %v and %v", tt, ofDB, ofAll)
		}
	}
}

func TestWaitingJobIsNotStopped(t *testing.T) {
	job := named("backup")
	if job.Completed = 1; !job.isIdle() {
		t.Error("rm leaves a one-shot that has completed")
	}
	if job.Service.Spec.Labels = map[string]string{api.LabelSchedule: "@daily"}; job.isIdle() {
		t.Error("rm takes a job that waits for its next run")
	}
}

func TestParseTime(t *testing.T) {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"": "", "42m": "2026-01-02T10:18:00Z", "1700000000.5": "2023-11-14T22:13:20.5Z", "2026-01-02": "2026-01-01T23:00:00Z",
		"2026-01-02T10:30": "2026-01-02T09:30:00Z", "2013-01-02T13:23:37Z": "2013-01-02T13:23:37Z",
	} {
		if got, err := console.ParseTime("--since", text, now); err != nil || formatTime(got) != want {
			t.Errorf("%q: got %s, %v, want %s", text, got, err, want)
		}
	}
}

func FuzzArguments(f *testing.F) {
	for _, seed := range []string{"42m", "1700000000.5", "2026-01-02T10", "web=3", "web:/a:b", "./a:b", "name=^s"} {
		f.Add(seed)
	}

	p := &project{name: "shop", services: []service{named("web")}}
	p.services[0].Service.Spec.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := console.ParseTime("--since", text, time.Unix(0, 0)); err != nil && !at.IsZero() {
			t.Errorf("%s with %v", at, err)
		}
		if s, _, err := p.parseScale(text); err == nil && s.name != "web" {
			t.Errorf("scales %q", s.name)
		}
		if service, path := splitPath(text); service != "" && service+":"+path != text {
			t.Errorf("splits into %q and %q", service, path)
		}
		_, _ = nameFilter([]string{text})
	})
}

func TestDownRemovesOnlyWhatTheFilesHave(t *testing.T) {
	const file = `
services: {db: {image: a, volumes: ["data:/data", /tmp]}, off: {image: a, profiles: [p], volumes: ["tools:/t"]}}
volumes: {data: {}, unused: {}, tools: {}}`
	files, err := composefile.Load(t.Context(), composefile.Options{Name: "shop", Files: []string{"-"}, Stdin: strings.NewReader(file)})
	if err != nil {
		t.Fatal(err)
	}

	daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"Service": "shop_db", "Volume": "shop_db_x-0a1b2c.1"}, {"Service": "shop_db", "Volume": "shop_former"},
			{"Service": "shop_db_old", "Volume": "shop_db_old_x-0a1b2c.1"}]`)
	}))
	defer daemon.Close()
	cl, err := client.New(client.WithHost("tcp://" + daemon.Listener.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}

	own := &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
	mounts := func(source string) mount.Mount {
		return mount.Mount{Type: mount.TypeVolume, Source: source, VolumeOptions: own}
	}
	going := []service{
		named("db", mounts("shop_former"), mounts("shop_db_tmp-0a1b2c"+api.AnonymousVolumeSuffix)), named("orphan", mounts("shop_orphan_x-0a1b2c"+api.AnonymousVolumeSuffix)),
	}

	p := &project{global: &global{}, name: "shop", model: files, cluster: clusterapi.New(cl)}
	c := p.claimOf(going, true)
	if c.only, err = p.inFiles(t.Context(), going); err != nil {
		t.Fatal(err)
	}
	for name, stays := range map[string]bool{
		"shop_data": false, "shop_db_tmp-0a1b2c.2": false, "shop_db_x-0a1b2c.1": false,
		"shop_former": true, "shop_unused": true, "shop_tools": true, "shop_orphan_x-0a1b2c.1": true, "shop_db_old_x-0a1b2c.1": true,
	} {
		if v := (volume.Volume{Name: name, Labels: own.Labels}); !c.covers(v) || c.spares(v) != stays {
			t.Errorf("%s: want it found, and staying to be %v", name, stays)
		}
	}
}

func TestOrderHoldsThroughASkippedMigration(t *testing.T) {
	db := &step{service: named("db"), begun: true}
	migrate := &step{service: named("migrate"), isSkipped: true}
	web := &step{service: named("web")}
	runner := changeRunner{
		project: &project{global: &global{progress: "quiet"}}, steps: []*step{db, migrate, web},
		order: graph{
			"shop_web":     {{Service: "shop_migrate", Condition: api.ConditionCompleted, Required: true}},
			"shop_migrate": {{Service: "shop_db", Condition: api.ConditionHealthy, Required: true}},
		},
	}
	if len(runner.dueSteps()) > 0 {
		t.Error("a step begins before db is ready")
	}

	db.done = true
	if err := runner.beginStep(t.Context(), runner.dueSteps()[0]); err != nil {
		t.Fatal(err)
	}
	if due := runner.dueSteps(); len(due) != 1 || due[0] != web {
		t.Errorf("%d steps are due after the migration's", len(due))
	}
}

func TestStartCompletesACreate(t *testing.T) {
	created := named("migrate")
	created.Service.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	created.Service.Spec.Labels = map[string]string{api.LabelStopped: "true"}
	created.StartDeferred = true
	if (change{}).skips(created) {
		t.Error("the migration is skipped after compose create")
	}

	rolledBack := created
	rolledBack.StartDeferred = false
	if !(change{}).skips(rolledBack) {
		t.Error("the migration runs after a rollback")
	}
}

func TestStartAfterCreateDoesNotPassOverAFailedMigration(t *testing.T) {
	migrate, web := named("migrate"), named("web")
	migrate.Service.Spec.Mode.ReplicatedJob = &swarm.ReplicatedJob{}
	web.StartDeferred = true
	order := graph{"shop_web": {{Service: "shop_migrate", Condition: api.ConditionCompleted, Required: true}}}
	p := &project{global: &global{}, name: "shop"}

	err := p.checkDeferredStart([]service{migrate, web}, order, change{})
	if err == nil || !strings.HasSuffix(err.Error(), "minictl compose -p shop start migrate") {
		t.Errorf("got %v", err)
	}

	completed, deployed := migrate, web
	completed.Completed = 1
	deployed.StartDeferred = false
	for name, err := range map[string]error{
		"the migration is named":      p.checkDeferredStart([]service{migrate, web}, order, change{named: []service{migrate}}),
		"the migration has completed": p.checkDeferredStart([]service{completed, web}, order, change{}),
		"web has run before":          p.checkDeferredStart([]service{migrate, deployed}, order, change{}),
		"the services are stopped":    p.checkDeferredStart([]service{migrate, web}, order, change{stopsReplicas: true}),
	} {
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
