package orchestrate

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func updating(c swarm.UpdateConfig) func(*swarm.ServiceSpec) {
	return func(s *swarm.ServiceSpec) { s.UpdateConfig = &c }
}

func isImage(v string) func(*object.Task) bool {
	return func(t *object.Task) bool { return t.Spec.ContainerSpec.Image == v }
}

// wantUpdate compares the update's state and message, in which # stands for a task.
func wantUpdate(t *testing.T, w *sim, state swarm.UpdateState, message string) {
	t.Helper()
	u := w.services["web"].Update
	if u == nil || u.State != state || regexp.MustCompile(`t\d+$`).ReplaceAllString(u.Message, "#") != message {
		t.Fatalf("update %+v, want %s %q\n%s", u, state, message, w)
	}
}

// What comes of an update whose tasks fail, and what runs then.
func TestFailedUpdate(t *testing.T) {
	for _, c := range []struct {
		name    string
		config  swarm.UpdateConfig
		fails   func(*object.Task) bool
		state   swarm.UpdateState
		message string
		live    string
	}{
		{"an image that there is not; the old ones have not stopped", swarm.UpdateConfig{Parallelism: 1},
			isImage("v2"), "paused", "update paused due to failure or early termination of task #",
			"1:n1:v1:running 2:n2:v1:running 3:n1:v1:running 4:n2:v1:running"},
		{"start-first", swarm.UpdateConfig{Parallelism: 2, Order: "start-first"},
			func(t *object.Task) bool { return isImage("v2")(t) && t.State() == swarm.TaskStateStarting },
			"paused", "update paused due to failure or early termination of task #",
			"1:n1:v1:running 2:n2:v1:running 3:n1:v1:running 4:n2:v1:running"},
		{"undone", swarm.UpdateConfig{Parallelism: 1, FailureAction: "rollback"},
			func(t *object.Task) bool { return isImage("v2")(t) && running(t) },
			"rollback_completed", "rollback completed",
			"1:n1:v1:running 2:n2:v1:running 3:n1:v1:running 4:n2:v1:running"},
		{"one of four may fail", swarm.UpdateConfig{Parallelism: 4, MaxFailureRatio: 0.25},
			func(t *object.Task) bool { return isImage("v2")(t) && t.Slot == 2 && t.ID <= "t008" },
			"completed", "update completed",
			"1:n1:v2:running 2:n1:v2:running 3:n1:v2:running 4:n2:v2:running"},
		{"two of four may not", swarm.UpdateConfig{Parallelism: 4, MaxFailureRatio: 0.25},
			func(t *object.Task) bool { return isImage("v2")(t) && t.Slot <= 2 },
			"paused", "update paused due to failure or early termination of task #",
			"1:n1:v1:running 2:n2:v1:running 3:n1:v2:running 4:n2:v2:running"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newSim(t, 2)
			w.create("web", 4, updating(c.config))
			w.run(10 * time.Second)
			w.update("web", image("v2"))
			w.breaks = c.fails
			w.run(2 * time.Minute)
			wantUpdate(t, w, c.state, c.message)
			wantLive(t, w, "web", c.live)
			if c.config.FailureAction == "rollback" && (w.services["web"].Previous != nil || w.services["web"].Version != 3) {
				t.Errorf("the service has version %d, and previous spec %v", w.services["web"].Version, w.services["web"].Previous)
			}
		})
	}
}

// An update that goes on in spite of failures ends, and keeps trying the rest.
func TestContinuedUpdate(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2, updating(swarm.UpdateConfig{Parallelism: 1, FailureAction: "continue", Order: "start-first"}))
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.breaks = isImage("v2")
	w.run(time.Minute)
	wantUpdate(t, w, "completed", "update completed")
	if w.running("web") != 2 {
		t.Errorf("%d run\n%s", w.running("web"), w)
	}

	w.breaks = never
	w.run(time.Minute)
	if got := w.live("web"); strings.Count(got, "v2:running") != 2 || strings.Contains(got, "v1") {
		t.Errorf("live %s", got)
	}
}

func TestFailedRollback(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 2, updating(swarm.UpdateConfig{Parallelism: 2, FailureAction: "rollback"}))
	w.run(10 * time.Second)
	w.breaks = func(t *object.Task) bool { return t.Version > 1 && running(t) }
	w.update("web", image("v2"))
	w.run(9 * time.Second)
	wantUpdate(t, w, "rollback_started", "update rolled back due to failure or early termination of task #")
	w.run(time.Minute)
	wantUpdate(t, w, "rollback_paused", "rollback paused due to failure or early termination of task #")
}

func TestStacksPlanRollsBackFirst(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 2, updating(swarm.UpdateConfig{Parallelism: 1, FailureAction: "rollback"}))
	w.run(10 * time.Second)

	w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
	w.breaks = func(t *object.Task) bool { return isImage("v2")(t) && running(t) }
	w.update("web", image("v2"))
	w.run(time.Minute)
	wantUpdate(t, w, "paused", "update paused due to failure or early termination of task #")

	// The plan ends without having undone the update.
	w.stack.Rollout.State = api.ReleaseDeployed
	w.run(time.Minute)
	wantUpdate(t, w, "rollback_completed", "rollback completed")
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
}

func TestOperationRollsBackFirst(t *testing.T) {
	w := newSim(t, 1)
	for _, name := range []string{"web", "bystander"} {
		w.create(name, 2, updating(swarm.UpdateConfig{Parallelism: 1, FailureAction: "rollback"}))
	}
	w.run(10 * time.Second)

	rollout := &api.StackRollout{Verb: api.VerbUpdateContent, Services: []api.ServiceProgress{{Service: "web"}}}
	w.operations = []*object.Stack{{Stack: api.Stack{Rollout: rollout}}}
	w.breaks = func(t *object.Task) bool { return isImage("v2")(t) && running(t) }
	w.update("web", image("v2"))
	w.update("bystander", image("v2"))
	w.run(time.Minute)
	wantUpdate(t, w, "paused", "update paused due to failure or early termination of task #")
	wantLive(t, w, "bystander", "1:n1:v1:running 2:n1:v1:running")

	// Any other operation leaves a service to itself once its step is done.
	rollout.Verb, rollout.Services[0].Done = api.VerbStart, true
	w.run(time.Minute)
	wantUpdate(t, w, "rollback_completed", "rollback completed")
}

func TestManualRollback(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	w.run(time.Minute)
	w.rollback("web")
	w.run(3 * time.Second)
	wantUpdate(t, w, "rollback_started", "manually requested rollback")
	w.run(time.Minute)
	wantUpdate(t, w, "rollback_completed", "rollback completed")
	wantLive(t, w, "web", "1:n1:v1:running 2:n1:v1:running")
}

// After a slot there is the delay, and after the last one the time that it is watched.
func TestPace(t *testing.T) {
	w := newSim(t, 1)
	w.create("web", 3, updating(swarm.UpdateConfig{Parallelism: 1, Delay: 10 * time.Second, Monitor: 20 * time.Second}))
	w.run(10 * time.Second)
	w.update("web", image("v2"))
	begin, came := w.now, map[string]time.Duration{}
	w.check = func() {
		for _, t := range w.tasks {
			if t.Version == 2 && running(t) && came[t.ID] == 0 {
				came[t.ID] = w.now.Sub(begin)
			}
		}
	}

	w.run(2 * time.Minute)
	wantUpdate(t, w, "completed", "update completed")
	if a, b, c := came["t004"], came["t005"], came["t006"]; b-a < 10*time.Second || b-a > 17*time.Second || c-b != b-a {
		t.Errorf("they came up after %s, %s, %s", a, b, c)
	}
	if d := w.services["web"].Update.CompletedAt.Sub(begin); d != came["t006"]+20*time.Second {
		t.Errorf("complete after %s, the last one after %s", d, came["t006"])
	}
}

// What replaces tasks, and what does not.
func TestOutdated(t *testing.T) {
	ports := func(n uint32) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: n}}}
		}
	}

	for _, c := range []struct {
		name   string
		change func(*swarm.ServiceSpec)
		want   bool
	}{
		{"image", image("v2"), true},
		{"force", func(s *swarm.ServiceSpec) { s.TaskTemplate.ForceUpdate++ }, true},
		{"port", ports(81), true},
		{"the same port, with defaults said", func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Mode: "vip", Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80, Protocol: "tcp", PublishMode: "ingress"}}}
		}, false},
		{"service labels", func(s *swarm.ServiceSpec) { s.Labels = map[string]string{"a": "b"} }, false},
		{"replicas", scale(3), false},
		{"how to update", updating(swarm.UpdateConfig{Parallelism: 3}), false},
		{"a constraint that is met", constrained("node.id==n1"), false},
		{"a constraint that is not", constrained("node.id==n2"), true},
		{"empty objects", func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Limits: &swarm.Limit{}, Reservations: &swarm.Resources{}}
			s.TaskTemplate.ContainerSpec.Env = []string{}
		}, false},
	} {
		w := newSim(t, 1)
		w.create("web", 1, ports(80))
		w.run(5 * time.Second)
		w.update("web", c.change)
		s := w.services["web"]
		s.Endpoint.Spec = *s.Spec.EndpointSpec
		w.run(5 * time.Second)
		replaced := false
		for _, task := range w.tasks {
			replaced = replaced || task.Replaces != ""
		}
		if replaced != c.want {
			t.Errorf("%s: replaced %v", c.name, replaced)
		}
	}
}

// Start-first falls back to stop-first if a host port, resources or the per-node limit prevent an overlap.
func TestStartFirstWithoutRoom(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){
		"host port": func(s *swarm.ServiceSpec) {
			s.EndpointSpec = &swarm.EndpointSpec{Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80, PublishMode: "host"}}}
		},
		"replicas a node": func(s *swarm.ServiceSpec) { s.TaskTemplate.Placement = &swarm.Placement{MaxReplicas: 1} },
		"processors": func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Resources = &swarm.ResourceRequirements{Reservations: &swarm.Resources{NanoCPUs: 3e9}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSim(t, 2)
			w.node(1).Description.Resources.NanoCPUs, w.node(2).Description.Resources.NanoCPUs = 4e9, 4e9
			w.create("web", 2, updating(swarm.UpdateConfig{Parallelism: 1, Order: "start-first"}), change)
			w.run(10 * time.Second)
			w.update("web", image("v2"))
			w.run(time.Minute)
			wantUpdate(t, w, "completed", "update completed")
			wantLive(t, w, "web", "1:n1:v2:running 2:n2:v2:running")
		})
	}
}

// An update to what no node can run costs nothing, and the next one mends it.
func TestUpdateNobodyCanRun(t *testing.T) {
	w := newSim(t, 2)
	w.create("web", 2)
	w.run(10 * time.Second)
	w.update("web", constrained("node.labels.disk==ssd"))
	w.run(time.Minute)
	if w.running("web") != 2 {
		t.Errorf("%d run\n%s", w.running("web"), w)
	}
	w.update("web", func(s *swarm.ServiceSpec) { image("v2")(s); s.TaskTemplate.Placement = nil })
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n1:v2:running 2:n2:v2:running")
}

// With stop-first a task waits for the end of the one before, for as long as that takes.
func TestSlowStop(t *testing.T) {
	for _, data := range []bool{false, true} {
		w := newSim(t, 1)
		w.create("db", 1, func(s *swarm.ServiceSpec) {
			if data {
				s.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}
			}
		})

		w.run(10 * time.Second)
		w.lasts = always
		w.update("db", image("v2"))
		w.run(50 * time.Second)
		wantLive(t, w, "db", "1:n1:v2:ready")
		w.run(time.Hour)
		wantLive(t, w, "db", "1:n1:v2:ready")

		w.lasts = never
		w.run(10 * time.Second)
		wantLive(t, w, "db", "1:n1:v2:running")
	}
}

// A new spec in the middle of an update does not take down more than one at a time may be.
func TestUpdateInUpdate(t *testing.T) {
	for after := range 15 {
		w := newSim(t, 1)
		w.create("web", 3)
		w.run(10 * time.Second)
		w.check = func() {
			if w.running("web") < 2 {
				t.Fatalf("%d run, %d s after the first update\n%s", w.running("web"), after, w)
			}
		}
		w.update("web", image("v2"))
		w.run(time.Duration(after) * time.Second)
		w.update("web", scale(3))
		w.run(time.Minute)
		wantLive(t, w, "web", "1:n1:v2:running 2:n1:v2:running 3:n1:v2:running")
	}
}
