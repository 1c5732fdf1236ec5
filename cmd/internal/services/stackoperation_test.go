package services_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/removal"
)

// TestDownNeedsNoClient asks for down -v, and kills the leader at any moment afterwards.
func TestDownNeedsNoClient(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		for _, after := range []time.Duration{0, 30, 300} {
			a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
			for _, h := range a.s.hosts {
				h.disk.set("app_data", "other_data")
			}

			down := appOperation(api.VerbDown)
			down.Removal = &api.Removal{All: true, Volumes: &api.VolumeSelection{Stack: "app", Labelled: true}}
			dryRun := down
			dryRun.DryRun = true
			response, err := a.manager().stacks.StackOperate(t.Context(), dryRun)
			a.pass(5 * time.Second)
			if err != nil || len(response.Rollout.Report) != len(a.s.hosts) || len(a.servers()) != 2 || len(a.s.hosts[0].disk.names()) != 2 {
				t.Fatalf("a dry run leaves the servers %v, and says %+v: %v", a.servers(), response.Rollout, err)
			}

			id := a.operate(down)
			a.pass(after * time.Millisecond)
			leader := a.leader()
			leader.kill()
			leader.boot()

			// The next leader may still take that host for down. It must then say what is left, and a second down removes that.
			if r := a.awaitOperation(id); r.Error == leader.cfg.Name+" is down, and keeps app_data: repeat the command when it is back" {
				t.Logf("after %dms: %s", after, r.Error)
				id = a.operate(down)
			}
			a.succeeds(id)
			services, err := a.manager().stacks.Services.ServiceList(t.Context(), nil, false)
			if err != nil || len(services) > 0 || len(a.servers()) > 0 || len(a.stack().Releases) > 0 {
				t.Fatalf("after %dms, there are still %d services, the servers %v and %+v: %v", after, len(services), a.servers(), a.stack(), err)
			}
			for _, h := range a.s.hosts {
				if left := h.disk.names(); !slices.Equal(left, []string{"other_data"}) {
					t.Errorf("after %dms, %s has %v", after, h.cfg.Name, left)
				}
			}
		}
	})
}

func TestStartFailsIfTheReplicasKeepFailing(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		a.succeeds(a.operate(appOperation(api.VerbStop)))

		for _, h := range a.s.hosts {
			h.failsStarts.Store(true)
		}
		r := a.awaitOperation(a.operate(appOperation(api.VerbStart)))
		if r.State != api.ReleaseFailed || !strings.Contains(r.Error, "web has failed: starting container failed: no such program") {
			t.Errorf("%+v", r)
		}
	})
}

// TestDownSparesWhatANewServiceNeeds creates a service with the name of a removed one, while down -v looks for the volumes.
func TestDownSparesWhatANewServiceNeeds(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		all   bool
		stack string // of the new service
		state api.ReleaseState
		left  []string
	}{
		"some services":  {false, "app", api.ReleaseDeployed, []string{"app_data"}},
		"another stack":  {true, "other", api.ReleaseDeployed, []string{"app_data"}},
		"the same stack": {true, "app", api.ReleaseFailed, []string{"app_data", "app_logs"}},
	} {
		t.Run(name, func(t *testing.T) {
			simulateApplication(t, func(t *testing.T, a *application) {
				a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
				leader := a.leader()
				leader.disk.set("app_data", "app_logs")
				leader.disk.beforeNextList.Store(new(func() {
					spec := idle("1")
					spec.Name, spec.Labels = "app_web", map[string]string{api.LabelStack: tc.stack}
					spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "app_data", Target: "/data"}}
					if _, err := leader.control.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
						t.Error(err)
					}
				}))

				down := appOperation(api.VerbDown)
				down.Removal = &api.Removal{All: tc.all, Volumes: &api.VolumeSelection{Stack: "app", Labelled: true}}
				if r := a.awaitOperation(a.operate(down)); r.State != tc.state || !slices.Equal(leader.disk.names(), tc.left) {
					t.Errorf("%v are left after %+v", leader.disk.names(), r)
				}
			})
		})
	}
}

func TestDamagedOperationGivesUpItsTurn(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		ops := []store.Op{
			{Key: object.KeyOperation + "lost", Value: []byte(`{"Rollout":{"ID":"lost","Stacks":["app"],"State":"deploying"`)},
			{Key: records.KeyOperationPlan + "lost", Value: []byte("{}")},
		}
		kv := a.leader().cluster.LocalStore.Store()
		if _, err := kv.Txn(t.Context(), store.Txn{Then: ops}); err != nil {
			t.Fatal(err)
		}
		a.succeeds(a.operate(appOperation(api.VerbStop)))

		a.pass(3 * time.Minute)
		for _, op := range ops {
			if _, exists, _ := store.Get(t.Context(), kv, op.Key, store.ReadFromLeader); exists {
				t.Errorf("%s stays", op.Key)
			}
		}
	})
}

func TestRestartPassesOverReplicasThatCannotComeBack(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		release := appRelease("1")
		release.Services[1].Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		release.Services[1].Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
		a.submit(api.StackDeploy{Spec: release})
		a.until("end of the deploy", func() bool { r := a.stack().Rollout; return r != nil && r.State == api.ReleaseDeployed })

		leader := a.leader()
		paused, dying := a.s.hosts[(leader.index+1)%3], a.s.hosts[(leader.index+2)%3]
		pause := node.Spec{Availability: string(swarm.NodeAvailabilityPause)}
		if err := node.PutSpec(t.Context(), leader.cluster.LocalStore.Store(), paused.cluster.View.Self().ID, pause); err != nil {
			t.Fatal(err)
		}
		a.pass(time.Second)
		check := func(id string, passedOver *host) {
			var r api.StackRollout
			a.until("end of the restart", func() bool { // awaitOperation needs all hosts
				r, _ = leader.stacks.OperationInspect(t.Context(), id)
				return r.ID == id && r.State.Ended()
			})
			namesHost := func(warning string) bool { return strings.HasPrefix(warning, passedOver.cfg.Name+" ") }
			if r.State != api.ReleaseDeployed || !slices.ContainsFunc(r.Warnings, namesHost) || len(paused.running()) != 1 {
				t.Fatalf("the restart is %+v\n%s", r, a.s)
			}
		}
		check(a.operate(appOperation(api.VerbRestart)), paused)

		id := a.operate(appOperation(api.VerbRestart))
		dying.cutPower()
		check(id, dying)
	})
}

func TestStopAndStartNeedNoClient(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")

		scale := appOperation(api.VerbScale)
		scale.Replicas = map[string]uint64{"app_web": 3}
		for _, step := range []struct {
			req     api.StackOperation
			servers int
		}{{appOperation(api.VerbStop), 0}, {appOperation(api.VerbStart), 2}, {appOperation(api.VerbRenew), 2}, {scale, 3}} {
			id := a.operate(step.req)
			leader := a.leader()
			leader.kill()
			leader.boot()

			a.succeeds(id)
			a.until("servers after "+string(step.req.Verb), func() bool { return len(a.servers()) == step.servers })
		}

		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.migrations["1"]) != 1 {
			t.Errorf("the migration has run in %v", a.migrations["1"])
		}
	})
}

// Clients print what they read, so no state of the record may show the steps out of order.
func TestProgressOfAStopIsInOrder(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")

		id := a.operate(appOperation(api.VerbStop))
		for range 5000 {
			r, err := a.s.hosts[0].stacks.OperationInspect(t.Context(), id)
			if err != nil {
				t.Fatal(err)
			}
			if web, migrate := r.Services[0], r.Services[1]; migrate.Begun && !web.Done {
				t.Fatalf("the progress is %+v", r.Services)
			}
			if r.State.Ended() {
				break
			}
			a.pass(time.Millisecond)
		}
		a.succeeds(id)
	})
}

func TestRestartKeepsTheContainers(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		release := appRelease("1")
		release.Services[1].Spec.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
		a.ends(a.submit(api.StackDeploy{Spec: release}), api.ReleaseDeployed, "1")
		runs := func() map[string]int {
			tasks, _ := object.Tasks(t.Context(), a.manager().cluster.LocalStore.Store(), true)
			byContainer := map[string]int{}
			for _, task := range tasks {
				if task.Serves() {
					byContainer[task.Status.Container] = task.Status.Run
				}
			}
			return byContainer
		}
		want := runs()
		for container := range want {
			want[container]++
		}

		id := a.operate(appOperation(api.VerbRestart))
		a.until("end", func() bool {
			if len(runs()) == 0 {
				t.Fatal("both replicas are down at once")
			}
			r, err := a.s.hosts[0].stacks.OperationInspect(t.Context(), id)
			return err == nil && r.State.Ended()
		})
		a.succeeds(id)

		if got := runs(); len(got) != 2 || !maps.Equal(got, want) {
			t.Errorf("the containers are in the runs %v, want %v", got, want)
		}
	})
}

func TestRestartFindsTheReplicasOfAServiceThatHasJoinedTheStack(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		spec := idle("1")
		spec.Labels, spec.Mode = nil, swarm.ServiceMode{}
		spec.TaskTemplate.ContainerSpec.Labels = map[string]string{api.LabelOwnNames: "true"}
		if _, err := a.manager().control.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		a.pass(10 * time.Second)
		a.updateService(spec.Name, api.ServiceOptions{}, func(spec *swarm.ServiceSpec) {
			spec.Labels = map[string]string{api.LabelStack: "app"}
		})
		a.pass(time.Second)

		a.succeeds(a.operate(api.StackOperation{Stack: "app", Verb: api.VerbRestart, Services: []string{spec.Name}}))
		tasks, err := object.Tasks(t.Context(), a.leader().cluster.LocalStore.Store(), store.ReadFromLeader)
		if !slices.ContainsFunc(tasks, func(task *object.Task) bool { return task.Name == spec.Name && task.Status.Run > 0 }) {
			t.Errorf("the replica has not restarted: %v\n%s", err, a.s)
		}
	})
}

func TestChangesOfAStackTakeTurns(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		ctx, stacks := t.Context(), a.manager().stacks
		direct := stacks.Direct()
		addVariable := func() error {
			web, err := direct.ServiceInspect(ctx, "app_web", false)
			if err != nil {
				return err
			}
			spec := api.CloneSpec(web.Spec)
			spec.TaskTemplate.ContainerSpec.Env = []string{"X=1"}
			_, err = direct.ServiceUpdate(ctx, web.ID, web.Version.Index, spec, api.ServiceOptions{})
			return err
		}

		a.submit(api.StackDeploy{Spec: appRelease("2")})
		if response, err := stacks.StackOperate(ctx, appOperation(api.VerbStop)); err != nil || response.WaitsFor != "the deploy of app" {
			t.Errorf("a stop during a deploy: %+v, %v", response, err)
		}
		if err := addVariable(); !errdefs.IsConflict(err) {
			t.Errorf("an update that has not waited: %v", err)
		}
		if err := direct.ServiceRemove(ctx, "app_web"); !errdefs.IsConflict(err) {
			t.Errorf("a removal that has not waited: %v", err)
		}
		if err := direct.AwaitTurn(ctx, "app_web"); err != nil {
			t.Fatal(err)
		}
		if r, _ := stacks.StackInspect(ctx, "app"); r.Rollout.State != api.ReleaseDeployed {
			t.Errorf("the update's turn has come while the release is %s", r.Rollout.State)
		}
		if err := addVariable(); err != nil {
			t.Errorf("an update that has waited: %v", err)
		}

		// The migration takes two seconds.
		rerun := api.StackOperation{Stack: "app", Verb: api.VerbRenew, Services: []string{"app_migrate"}, Named: []string{"app_migrate"}}
		_ = stacks.StackUnclaim(ctx, "app", "token")
		id := a.operate(rerun)
		if claim, err := stacks.StackClaim(ctx, "app", api.StackClaim{Token: "next", Holder: "a client"}); err != nil || claim.WaitsFor == "" {
			t.Errorf("a deploy during an operation: %+v, %v", claim, err)
		}
		if inspected, err := stacks.StackInspect(ctx, "app"); err != nil || inspected.Operation != api.VerbRenew {
			t.Errorf("a client sees the operation %q: %v", inspected.Operation, err)
		}
		a.succeeds(a.operate(appOperation(api.VerbStop)))
		if r, err := stacks.OperationInspect(ctx, id); err != nil || r.State != api.ReleaseSuperseded {
			t.Errorf("a stop has not ended the run: %+v, %v", r, err)
		}

		a.pass(3 * time.Minute)
		if _, err := stacks.OperationInspect(ctx, id); !errdefs.IsNotFound(err) {
			t.Errorf("the record stays: %v", err)
		}
	})
}

func TestDownOfAProtectedStackNeedsItsName(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1")}), api.ReleaseDeployed, "1")
		stacks := a.manager().stacks
		if err := stacks.StackProtect(t.Context(), "app", true); err != nil {
			t.Fatal(err)
		}

		down := appOperation(api.VerbDown)
		for _, all := range []bool{false, true} {
			down.Removal = &api.Removal{All: all}
			if _, err := stacks.StackOperate(t.Context(), down); !errdefs.IsConflict(err) {
				t.Fatalf("without the name: %v", err)
			}
		}
		response, err := stacks.StackOperate(api.WithRequester(t.Context(), api.Requester{Author: "ann", Confirmed: []string{"app"}}), down)
		if err != nil {
			t.Fatal(err)
		}
		a.succeeds(response.Rollout.ID)

		changes, _ := stacks.StackChanges(t.Context(), "app")
		isRecorded := func(c api.StackChange) bool {
			return c.Author == "ann" && strings.HasPrefix(c.Summary, "remove service ")
		}
		if !slices.ContainsFunc(changes, isRecorded) {
			t.Errorf("the journal has %+v", changes)
		}
	})
}

// appOperation returns an operation on both services of appRelease.
func appOperation(verb api.Verb) api.StackOperation {
	order := map[string][]api.Dependency{"app_web": appRelease("").Services[1].DependsOn}
	return api.StackOperation{Stack: "app", Verb: verb, Services: []string{"app_migrate", "app_web"}, DependsOn: order}
}

// operate returns the operation's ID.
func (a *application) operate(req api.StackOperation) string {
	response, err := a.manager().stacks.StackOperate(a.s.t.Context(), req)
	if err != nil || response.Rollout == nil {
		a.s.t.Fatalf("%s: %+v, %v", req.Verb, response, err)
	}
	return response.Rollout.ID
}

func (a *application) awaitOperation(id string) (r api.StackRollout) {
	a.until("end of the operation", func() bool {
		var err error
		r, err = a.manager().stacks.OperationInspect(a.s.t.Context(), id)
		return err == nil && r.State.Ended()
	})
	return r
}

func (a *application) succeeds(id string) {
	if r := a.awaitOperation(id); r.State != api.ReleaseDeployed {
		a.s.t.Fatalf("%s is %s: %+v\n%s", r.Verb, r.State, r, a.s)
	}
}

// disk has a host's volumes. The part of a name before the underscore is its stack.
type disk struct {
	mu      sync.Mutex
	volumes []string

	beforeNextList atomic.Pointer[func()]
}

func (d *disk) set(names ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.volumes = names
}

func (d *disk) names() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.volumes)
}

func (d *disk) VolumeList(context.Context, filters.Set) (all []volume.Volume, _ error) {
	if before := d.beforeNextList.Swap(nil); before != nil {
		(*before)()
	}
	for _, name := range d.names() {
		owner, _, _ := strings.Cut(name, "_")
		all = append(all, volume.Volume{Name: name, Labels: map[string]string{api.LabelStack: owner}})
	}
	return all, nil
}

func (d *disk) VolumeRemove(_ context.Context, name string, _ bool) error {
	d.set(slices.DeleteFunc(d.names(), func(other string) bool { return other == name })...)
	return nil
}

// oneOff names a container of compose run, and its anonymous volume. A host has the container for as long as its disk has the volume.
const oneOff = "one-off"

// withOneOff is a host's containers, including oneOff.
type withOneOff struct{ *host }

func (h withOneOff) ContainerList(ctx context.Context, o api.ListOptions) ([]container.Summary, error) {
	all, err := h.host.ContainerList(ctx, o)
	if slices.Contains(h.disk.names(), oneOff) {
		all = append(all, container.Summary{ID: oneOff, Labels: map[string]string{api.LabelComposeOneOff: "True"}})
	}
	return all, err
}

func (withOneOff) ContainerStop(context.Context, string, string, *int) error { return nil }

func (h withOneOff) ContainerRemove(ctx context.Context, ref string, force, withVolumes bool) error {
	if !withVolumes {
		return nil
	}
	return h.disk.VolumeRemove(ctx, ref, force)
}

func (h *host) removalHandlers() rpc.Handlers {
	return removal.Host{Volumes: &h.disk, Containers: withOneOff{h}}.Handlers()
}
