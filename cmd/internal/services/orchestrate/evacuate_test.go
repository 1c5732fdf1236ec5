package orchestrate

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// crowded returns two hosts, of which the first runs all replicas of the service app.
func crowded(t *testing.T, replicas uint64, change func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 2)
	w.down(2)
	w.create("app", replicas, change)
	w.run(time.Minute)
	w.back(2, true)
	w.run(time.Minute)
	return w
}

func TestEvacuationDoesWhatItsPreviewSays(t *testing.T) {
	noRestart := policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone})
	hostPath := mounting(mount.Mount{Type: mount.TypeBind, Source: "/srv", Target: "/srv", ReadOnly: true})
	onePerHost := func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1} }
	for name, c := range map[string]struct {
		replicas uint64
		change   func(*swarm.ServiceSpec)
		want     api.HostedService
	}{
		"stateless":  {3, image("v1"), api.HostedService{Movable: 3}},
		"compose":    {2, fromCompose, api.HostedService{Movable: 2}},
		"stop-first": {1, fromCompose, api.HostedService{Staying: 1}},
		"database":   {1, volumes("pg"), api.HostedService{Staying: 1, HasData: true}},
		"host path":  {1, hostPath, api.HostedService{Staying: 1}},
		"pinned":     {1, constrained("node.id==n1"), api.HostedService{Staying: 1}},
		"no room":    {2, onePerHost, api.HostedService{Staying: 1, Elsewhere: 1}},
		"global":     {1, isGlobal, api.HostedService{Staying: 1, Elsewhere: 1}},
		"no restart": {1, noRestart, api.HostedService{Staying: 1, NoRestart: true}},
	} {
		t.Run(name, func(t *testing.T) {
			w := crowded(t, c.replicas, c.change)
			c.want.Name = "app"
			if got := PreviewEvacuation(w.state(), "n1"); !slices.Equal(got.Services, []api.HostedService{c.want}) {
				t.Fatalf("got %+v, want %+v", got, c.want)
			}

			serving, created := w.running("app"), w.ids
			w.check = func() {
				if w.running("app") < serving {
					t.Fatalf("a replica is missing\n%s", w)
				}
			}
			w.services["app"].Evacuate = "n1"
			w.run(time.Minute)

			left := slices.DeleteFunc(w.sorted(), func(task *object.Task) bool { return task.Node != "n1" || task.Ended() })
			if len(left) != c.want.Staying || w.ids-created != c.want.Movable || PreviewEvacuation(w.state(), "n1").Moving != nil {
				t.Errorf("after the evacuation:\n%s", w)
			}
		})
	}
}

func TestFailedEvacuationKeepsTheReplicaAndCanBeRepeated(t *testing.T) {
	w := crowded(t, 1, image("v1"))
	w.breaks = func(task *object.Task) bool { return task.Node == "n2" }
	w.services["app"].Evacuate = "n1"
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n1:v1:running")
	if w.services["app"].Evacuate != "" {
		t.Error("the request has not ended")
	}

	w.breaks = never
	w.services["app"].Evacuate = "n1"
	w.run(time.Minute)
	wantLive(t, w, "app", "1:n2:v1:running")
}

func TestPreviewNamesWorkUnderWay(t *testing.T) {
	w := newSim(t, 2)
	w.hangs = func(*object.Task) bool { return true }
	w.create("dump", 1, job(1, 1))
	w.run(time.Minute)
	wantBusy := func(node string, want ...string) {
		t.Helper()
		if got := PreviewEvacuation(w.state(), node).Busy; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", node, got, want)
		}
	}
	wantBusy("n1", "the run of job dump")
	wantBusy("n2")

	w.services["dump"].Spec.Labels = map[string]string{api.LabelStack: "shop"}
	w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
	w.holds = []*object.Hold{{Volume: "pg", Node: "n1"}}
	wantBusy("n2", "the deploy of shop", "the transfer of volume pg")
}

func TestPreviewCountsPausedReplicasOnlyOnItsHost(t *testing.T) {
	for want, change := range map[api.HostedService]func(*swarm.ServiceSpec){
		{Name: "app", Paused: true, Staying: 1, HasData: true}: volumes("pg"),
		{Name: "app", Paused: true, Staying: 1}:                isGlobal,
		{Name: "app", Paused: true, Movable: 1}:                image("v1"),
	} {
		state := crowded(t, 1, change).state()
		for _, task := range state.Tasks {
			task.Status.Down, task.Status.Paused = "its container is paused", true
		}
		if got := PreviewEvacuation(state, "n1").Services; !slices.Equal(got, []api.HostedService{want}) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestRebootWaitsForTheOtherMembers(t *testing.T) {
	w := newSim(t, 2)
	for _, name := range []string{"db1", "db2"} {
		w.create(name, 1, volumes(name), func(s *swarm.ServiceSpec) { s.Labels = map[string]string{api.LabelStack: "shop"} })
		w.run(time.Minute)
	}
	if busy := PreviewEvacuation(w.state(), "n1").Busy; busy != nil {
		t.Errorf("with all members up: %q", busy)
	}
	if peers := PreviewEvacuation(w.state(), "n1").PeerNodes; !slices.Equal(peers, []string{"n2"}) {
		t.Errorf("the peers with all members up: %q", peers)
	}

	w.down(2)
	w.run(time.Minute)
	if busy := PreviewEvacuation(w.state(), "n1").Busy; !slices.Equal(busy, []string{"the recovery of the database member db2"}) {
		t.Errorf("with a member down: %q\n%s", busy, w)
	}
	if peers := PreviewEvacuation(w.state(), "n1").PeerNodes; peers != nil {
		t.Errorf("the peers with a member down: %q", peers)
	}
}
