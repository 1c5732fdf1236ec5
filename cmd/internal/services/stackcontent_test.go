package services_test

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestSecretUpdateNeedsNoClient(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		for i, after := range []time.Duration{0, 30 * time.Millisecond, 2 * time.Second} {
			id := a.replaceSecret(strings.Repeat("new", i+1))
			a.pass(after)
			leader := a.leader()
			leader.kill()
			leader.boot()
			a.replacementEnds(swarm.UpdateStateCompleted, id)
		}

		a.mu.Lock()
		defer a.mu.Unlock()
		if len(a.migrations["1"]) != 1 {
			t.Errorf("the migration has run in %v", a.migrations["1"])
		}
	})
}

func TestFailedSecretUpdateGoesBackEverywhere(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		a.updateService("loose", api.ServiceOptions{}, func(spec *swarm.ServiceSpec) { spec.Labels = map[string]string{"updated": "yes"} })
		for _, victim := range []string{"app_web", "loose", "other_api"} {
			a.replaceSecret("new")
			a.pass(time.Second)
			bad := a.replaceSecret("bad")
			a.until("rollback", func() bool {
				a.crashReplicas(victim, bad)
				return a.replacement().State != swarm.UpdateStateUpdating
			})

			end := a.replacementEnds(swarm.UpdateStateRollbackCompleted, a.s.secret)
			if !strings.HasPrefix(end.Error, "service "+victim+": ") {
				t.Errorf("the error is %q", end.Error)
			}
		}

		a.until("deletion of the failed versions", func() bool {
			versions, err := object.SecretVersions(t.Context(), a.s.hosts[0].cluster.LocalStore.Store(), store.ReadLocal)
			return err == nil && len(versions) == 1
		})

		a.updateService("loose", api.ServiceOptions{Rollback: "previous"}, func(*swarm.ServiceSpec) {})
		loose, err := a.s.hosts[0].control.ServiceInspect(t.Context(), "loose", false)
		if err != nil || loose.Spec.Labels["updated"] != "" || a.versionsInUse()["loose"] != a.s.secret {
			t.Errorf("service rollback has not undone the update before those that failed: %+v, %v", loose.Spec, err)
		}
	})
}

func TestHistoryListsOnlyTheSecretUpdatesThatStay(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		update := func(author string) string {
			ctx := api.WithRequester(t.Context(), api.Requester{Author: author})
			begun, err := a.manager().stacks.Direct().Replace(ctx, "secret", "key", []byte(author))
			if err != nil {
				t.Fatal(err)
			}
			return begun.ID
		}

		bad := update("ann")
		a.until("rollback", func() bool {
			a.crashReplicas("app_web", bad)
			return a.replacement().State != swarm.UpdateStateUpdating
		})
		a.replacementEnds(swarm.UpdateStateRollbackCompleted, a.s.secret)
		a.replacementEnds(swarm.UpdateStateCompleted, update("bob"))

		changes, err := a.leader().stacks.StackChanges(t.Context(), "app")
		if err != nil || len(changes) != 1 || changes[0].Author != "bob" || changes[0].Summary != "update secret key" {
			t.Errorf("the journal has %+v: %v", changes, err)
		}
	})
}

func TestSecretUpdateSaysIfItsRollbackFails(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		id := a.replaceSecret("new")
		a.until("update", func() bool { return a.versionsInUse()["loose"] == id && a.versionsInUse()["other_api"] == id })

		// The rollback has to leave other_api for later, and fails before that.
		a.updateService("other_api", api.ServiceOptions{}, func(spec *swarm.ServiceSpec) {
			spec.TaskTemplate.ContainerSpec.Env = []string{"X=1"}
			spec.UpdateConfig.Delay = 30 * time.Second
		})
		a.updateService("loose", api.ServiceOptions{Rollback: "previous"}, func(*swarm.ServiceSpec) {})
		a.until("end of the update", func() bool {
			a.crashReplicas("app_web", a.s.secret)
			return a.replacement().Ended()
		})
		end := a.replacement()
		if end.State != swarm.UpdateStateRollbackPaused || !strings.HasPrefix(end.Error, "service loose: ") ||
			!strings.HasPrefix(end.UndoError, "service app_web: ") {
			t.Errorf("the update is %+v", end)
		}
		for name, version := range a.versionsInUse() {
			if version != a.s.secret {
				t.Errorf("%s keeps the new content", name)
			}
		}
	})
}

// The services ask for a rollback of their own. Neither that nor a deploy may come between the failure and the operation's rollback.
func TestSecretUpdateHasTheOnlyRollback(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		kv := a.leader().cluster.LocalStore.Store()
		for _, victim := range []string{"app_web", "loose"} {
			a.updateService(victim, api.ServiceOptions{}, func(spec *swarm.ServiceSpec) {
				spec.UpdateConfig.FailureAction = swarm.UpdateFailureActionRollback
			})
			a.pass(3 * time.Minute) // until the earlier operations' records are gone

			bad := a.replaceSecret("bad")
			a.until("rollback", func() bool {
				a.crashReplicas(victim, bad)
				return a.replacement().State != swarm.UpdateStateUpdating
			})
			end := a.replacementEnds(swarm.UpdateStateRollbackCompleted, a.s.secret)
			if !strings.HasPrefix(end.Error, "service "+victim+": update paused ") {
				t.Errorf("the service has not waited for the operation: %s", end.Error)
			}
			if operations, _, err := kv.Range(t.Context(), object.KeyOperation, store.ReadFromLeader); err != nil || len(operations) != 1 {
				t.Errorf("there have been %d operations: %v", len(operations), err)
			}
		}
	})
}

func TestSecretUpdateTakesItsTurn(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.shareSecret()
		number := a.submit(api.StackDeploy{Spec: a.releaseWithSecret("2")})
		id := a.replaceSecret("new")
		a.until("end of the deploy", func() bool {
			hasVersion, hasEnded := a.versionsInUse()["loose"] == id, a.stack().Rollout.State.Ended()
			if hasVersion && !hasEnded {
				t.Fatal("the update has not waited for the deploy")
			}
			return hasEnded
		})
		if r := a.stack().Rollout; r.Release != number || r.State != api.ReleaseDeployed {
			t.Fatalf("the rollout is %+v", r)
		}
		a.replacementEnds(swarm.UpdateStateCompleted, id)

		// A stop waits too. Stopped replicas could not show that the content is bad.
		id = a.replaceSecret("newer")
		a.until("update", func() bool { return a.versionsInUse()["loose"] == id })
		if response, err := a.manager().stacks.StackOperate(t.Context(), appOperation(api.VerbStop)); err != nil || response.WaitsFor == "" {
			t.Fatalf("the stop has not waited: %+v, %v", response, err)
		}
		a.until("end of the update", func() bool { return a.replacement().Ended() })
		a.succeeds(a.operate(appOperation(api.VerbStop)))
		if end := a.replacement(); end.State != swarm.UpdateStateCompleted || len(a.servers()) > 0 {
			t.Errorf("the update is %+v, and the servers are %v", end, a.servers())
		}
	})
}

func TestPreviewExpiresWhenItsHostsAreUp(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1"), Expires: 5 * time.Minute}), api.ReleaseDeployed, "1")
		leader := a.leader()
		absent := a.s.hosts[(leader.index+1)%len(a.s.hosts)]
		absent.cutPower()
		remains := func() (services, policies int) {
			all, _ := object.Services(t.Context(), leader.cluster.LocalStore.Store(), store.ReadLocal)
			byStack, _ := object.Policies(t.Context(), leader.cluster.LocalStore.Store())
			return len(all), len(byStack)
		}

		a.pass(4 * time.Minute)
		if services, _ := remains(); services != 2 {
			t.Fatalf("before its time, the preview has %d services", services)
		}
		a.pass(2 * time.Minute)
		if services, policies := remains(); services != 0 || policies != 1 {
			t.Fatalf("while a host is down, there are %d services and %d policies", services, policies)
		}
		absent.boot()
		a.pass(2 * time.Minute)
		if _, policies := remains(); policies != 0 {
			t.Errorf("the policy stays\n%s", a.s)
		}
	})
}

func TestPreviewTakesOnlyItsOwnAlong(t *testing.T) {
	t.Parallel()
	simulateApplication(t, func(t *testing.T, a *application) {
		a.ends(a.submit(api.StackDeploy{Spec: appRelease("1"), Expires: 5 * time.Minute}), api.ReleaseDeployed, "1")
		ctx, leader := t.Context(), a.leader()
		leader.disk.set(oneOff)

		references := map[string][]*swarm.SecretReference{}
		for _, name := range []string{"by-hand", "current", "previous", "unused"} {
			labels := map[string]string{api.LabelStack: "app"}
			if name != "by-hand" {
				labels[api.LabelDeploy] = api.RoleFile
			}
			spec := swarm.SecretSpec{Annotations: swarm.Annotations{Name: name, Labels: labels}, Data: []byte("x")}
			id, err := leader.control.Contents().SecretCreate(ctx, spec)
			if err != nil {
				t.Fatal(err)
			}
			file := &swarm.SecretReferenceFileTarget{Name: "key", UID: "0", GID: "0"}
			references[name] = []*swarm.SecretReference{{SecretID: id, SecretName: name, File: file}}
		}
		other := idle("1")
		other.Name, other.Labels, other.TaskTemplate.ContainerSpec.Secrets = "other", nil, references["previous"]
		if _, err := leader.control.ServiceCreate(ctx, other, api.ServiceOptions{}); err != nil {
			t.Fatal(err)
		}
		a.pass(time.Second)
		a.updateService("other", api.ServiceOptions{}, func(spec *swarm.ServiceSpec) { spec.TaskTemplate.ContainerSpec.Secrets = references["current"] })

		a.pass(7 * time.Minute)
		if policies, _ := object.Policies(ctx, leader.cluster.LocalStore.Store()); len(policies) > 0 {
			t.Error("the removal does not end")
		}
		for name := range references {
			if _, err := leader.control.Contents().SecretInspect(ctx, name); (err != nil) != (name == "unused") {
				t.Errorf("secret %s: %v", name, err)
			}
		}
		if left := leader.disk.names(); len(left) > 0 {
			t.Errorf("the volumes %v stay", left)
		}
	})
}

// updateService does not wait for its turn. It asks the host that versionsInUse reads.
func (a *application) updateService(name string, options api.ServiceOptions, change func(*swarm.ServiceSpec)) {
	ctx, services := a.s.t.Context(), a.s.hosts[0].control
	service, err := services.ServiceInspect(ctx, name, false)
	if err == nil {
		spec := api.CloneSpec(service.Spec)
		change(&spec)
		_, err = services.ServiceUpdate(ctx, service.ID, service.Version.Index, spec, options)
	}
	if err != nil {
		a.s.t.Fatal(err)
	}
}

func (a *application) releaseWithSecret(version string) *api.ReleaseSpec {
	release := appRelease(version)
	for _, service := range release.Services {
		file := &swarm.SecretReferenceFileTarget{Name: "key", UID: "0", GID: "0", Mode: 0o400}
		service.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretID: a.s.secret, SecretName: "key", File: file}}
	}
	return release
}

// shareSecret gives the secret key to the stack app, to a service outside of any stack, and to two of another stack, of which one is
// stopped.
func (a *application) shareSecret() {
	for _, h := range a.s.hosts {
		mounted := h.files()
		a.s.t.Cleanup(func() { // of the tasks that still run
			for _, task := range mounted.List() {
				_ = mounted.Remove(task)
			}
		})
	}

	a.ends(a.submit(api.StackDeploy{Spec: a.releaseWithSecret("1")}), api.ReleaseDeployed, "1")
	other := map[string]string{api.LabelStack: "other"}
	for name, labels := range map[string]map[string]string{"loose": nil, "other_api": other, "other_idle": other} {
		spec := a.releaseWithSecret("1").Services[1].Spec
		spec.Name, spec.Labels, spec.TaskTemplate.ContainerSpec.Image = name, labels, name+":1"
		if name == "other_api" { // its own update never pauses
			spec.UpdateConfig.FailureAction = swarm.UpdateFailureActionContinue
			spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: new(time.Second)}
		}
		if _, err := a.manager().control.ServiceCreate(a.s.t.Context(), spec, api.ServiceOptions{}); err != nil {
			a.s.t.Fatal(err)
		}
	}
	a.succeeds(a.operate(api.StackOperation{Stack: "other", Verb: api.VerbStop, Services: []string{"other_idle"}}))
	a.pass(10 * time.Second)
}

// replaceSecret returns the ID of the new version.
func (a *application) replaceSecret(content string) string {
	begun, err := a.manager().control.Contents().Replace(a.s.t.Context(), "secret", "key", []byte(content))
	if err != nil {
		a.s.t.Fatal(err)
	}
	return begun.ID
}

func (a *application) replacement() api.Replacement {
	progress, err := a.manager().control.Contents().Replacement(a.s.t.Context(), "secret", "key")
	if err != nil {
		a.s.t.Fatal(err)
	}
	return progress
}

// versionsInUse returns the secret's ID in each service's spec, by service name.
func (a *application) versionsInUse() map[string]string {
	services, _ := object.Services(a.s.t.Context(), a.s.hosts[0].cluster.LocalStore.Store(), store.ReadLocal)
	versions := map[string]string{}
	for _, s := range services {
		versions[s.Spec.Name] = s.Spec.TaskTemplate.ContainerSpec.Secrets[0].SecretID
	}
	return versions
}

// eachReplica calls visit for each running container, with its task.
func (a *application) eachReplica(visit func(h *host, container string, task *object.Task)) {
	for _, h := range a.s.hosts {
		tasks, _ := object.Tasks(a.s.t.Context(), h.cluster.LocalStore.Store(), store.ReadLocal)
		for _, c := range h.running() {
			if i := slices.IndexFunc(tasks, func(t *object.Task) bool { return t.DockerID() == c.Config.Labels[object.LabelTaskID] }); i >= 0 {
				visit(h, c.ID, tasks[i])
			}
		}
	}
}

func (a *application) crashReplicas(service, version string) {
	a.eachReplica(func(h *host, container string, task *object.Task) {
		if task.Name == service && task.Spec.ContainerSpec.Secrets[0].SecretID == version {
			_ = h.set(container, "exited", 1)
		}
	})
}

// replacementEnds wants the update of the secret to end in a state, and all services and their replicas to have a version then.
func (a *application) replacementEnds(state swarm.UpdateState, version string) (end api.Replacement) {
	a.until("end of the update", func() bool { end = a.replacement(); return end.Ended() })
	if end.State != state {
		a.s.t.Fatalf("the update is %+v, want %s\n%s", end, state, a.s)
	}
	for name, id := range a.versionsInUse() {
		if id != version {
			a.s.t.Errorf("after %s, %s has another version", state, name)
		}
	}

	a.until("two replicas of each running service, all with the version", func() bool {
		replicas := map[string]int{}
		a.eachReplica(func(_ *host, _ string, task *object.Task) {
			replicas[task.Name+" "+task.Spec.ContainerSpec.Secrets[0].SecretID]++
		})
		return maps.Equal(replicas, map[string]int{"app_web " + version: 2, "loose " + version: 2, "other_api " + version: 2})
	})
	return end
}
