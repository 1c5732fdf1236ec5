package leader

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// queueService returns a compose service with one replica, which writes to a bind mount.
func queueService() *object.Service {
	return &object.Service{ID: "s", Version: 1, Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: "shop_mq", Labels: map[string]string{api.LabelStack: "shop"}},
		Mode:         swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}},
		UpdateConfig: &swarm.UpdateConfig{Order: swarm.UpdateOrderStopFirst},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{
			Image:  "mq:1",
			Labels: map[string]string{api.LabelOwnNames: "true"},
			Mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/mq", Target: "/data"}},
		}},
	}}
}

// wantHostnames checks the Hostname of the tasks that are meant to run.
func (w *world) wantHostnames(want ...string) {
	w.t.Helper()
	w.settle()
	tasks, err := object.Tasks(w.t.Context(), w.store, store.ReadLocal)
	if err != nil {
		w.t.Fatal(err)
	}

	var have []string
	for _, task := range tasks {
		if task.Wanted() {
			have = append(have, task.Hostname)
		}
	}
	if slices.Sort(have); !slices.Equal(have, want) {
		w.t.Errorf("the tasks have the host names %q, want %q", have, want)
	}
}

func (w *world) wantRecordedHostnames(want ...string) {
	w.t.Helper()
	recorded, err := object.KeptHostnames(w.t.Context(), w.store)
	if have := slices.Sorted(maps.Values(recorded)); err != nil || !slices.Equal(have, want) {
		w.t.Errorf("the recorded host names are %q, want %q: %v", have, want, err)
	}
}

func TestWhoKeepsAHostname(t *testing.T) {
	runOptions := func(options string) func(*swarm.ServiceSpec) {
		return func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels[api.LabelRunOptions] = options }
	}
	for name, c := range map[string]struct {
		change func(*swarm.ServiceSpec)
		want   []string
	}{
		"a single replica": {func(*swarm.ServiceSpec) {}, []string{"shop-mq-1"}},
		"replicas with a folder each": {func(s *swarm.ServiceSpec) {
			*s.Mode.Replicated.Replicas = 2
			s.TaskTemplate.ContainerSpec.Mounts[0].Source = "/srv/{{.Task.Slot}}"
		}, []string{"shop-mq-1", "shop-mq-2"}},
		"replicas that share a folder": {func(s *swarm.ServiceSpec) { *s.Mode.Replicated.Replicas = 2 }, []string{"", ""}},
		"a read-only mount":            {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true }, []string{""}},
		"start-first":                  {func(s *swarm.ServiceSpec) { s.UpdateConfig.Order = swarm.UpdateOrderStartFirst }, []string{""}},
		"a Swarm service":              {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels = nil }, []string{""}},
		"its own host name":            {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Hostname = "mq" }, []string{""}},
		"the host's name":              {runOptions(`{"HostConfig":{"UTSMode":"host"}}`), []string{""}},
		"another container's network":  {runOptions(`{"HostConfig":{"NetworkMode":"container:vpn"}}`), []string{""}},
		"the host's network": {func(s *swarm.ServiceSpec) {
			s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "host"}}
		}, []string{""}},
		"a job": {func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{}} }, []string{""}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, "a")
				service := queueService()
				c.change(&service.Spec)
				w.put(object.KeyService+service.ID, service)
				w.lead("a")
				w.wantHostnames(c.want...)
				w.wantRecordedHostnames()
			})
		})
	}
}

// A replica that has its container's ID for a host name runs on, and passes the name on to all later tasks.
func TestHostnameOfAnEarlierRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		service := queueService()
		putTask := func(id string, desired swarm.TaskState, status object.Status) {
			status.Node = "a"
			w.put(object.KeyStatus+id, status)
			w.put(object.KeyTask+id, object.Task{
				ID: id, Service: service.ID, Name: service.Spec.Name, Slot: 1, Node: "a", Created: time.Now(),
				Spec: service.Spec.TaskTemplate, Version: 1, Desired: desired, SoleWriter: true,
			})
		}
		container := func(digit string) string { return strings.Repeat(digit, 64) }

		w.put(object.KeyService+service.ID, service)
		now := time.Now()
		putTask("1-replaced", swarm.TaskStateShutdown, object.Status{State: swarm.TaskStateShutdown, Container: container("a"), Started: now})
		putTask("2-running", swarm.TaskStateRunning, object.Status{State: swarm.TaskStateRunning, Container: container("b"), Started: now})
		putTask("3-failed", swarm.TaskStateShutdown, object.Status{State: swarm.TaskStateFailed, Container: container("c")})
		w.lead("a")
		w.wantHostnames("") // the running task is not written
		w.wantRecordedHostnames("bbbbbbbbbbbb")

		service.Version, service.Spec.TaskTemplate.ContainerSpec.Image = 2, "mq:2"
		w.put(object.KeyService+service.ID, service)
		w.wantHostnames("bbbbbbbbbbbb")

		removal := []store.Op{{Key: object.KeyService + service.ID, Delete: true}, {Key: object.KeyTask, Prefix: true, Delete: true}}
		if _, err := w.store.Txn(t.Context(), store.Txn{Then: removal}); err != nil {
			t.Fatal(err)
		}
		w.wantHostnames()
		service.ID = "again"
		w.put(object.KeyService+service.ID, service)
		w.wantHostnames("bbbbbbbbbbbb")
	})
}

// A revived task has its container again, whose ID is not its host name.
func TestRevivedTaskKeepsItsHostname(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		service := queueService()
		w.put(object.KeyService+service.ID, service)
		w.put(object.KeyStatus+"t", object.Status{Node: "a", State: swarm.TaskStateShutdown, Container: strings.Repeat("a", 64)})
		w.put(object.KeyTask+"t", object.Task{
			ID: "t", Service: service.ID, Name: service.Spec.Name, Slot: 1, Node: "a", Spec: service.Spec.TaskTemplate, Version: 1,
			Desired: swarm.TaskStateShutdown, Displaced: true, SoleWriter: true, Hostname: "shop-mq-1",
		})
		w.lead("a")
		w.wantHostnames("shop-mq-1")

		if tasks, err := object.Tasks(t.Context(), w.store, store.ReadLocal); err != nil || len(tasks) != 1 {
			t.Errorf("there are %d tasks, want the revived one: %v", len(tasks), err)
		}
	})
}

func TestHostnamesOfAGlobalService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		restored := object.KeptHostname{Replica: object.Replica{Service: "shop_mq", Global: "a"}, Hostname: "shop-mq-lost"}
		w.put(restored.Key(), restored)
		service := queueService()
		service.Spec.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}}
		w.put(object.KeyService+service.ID, service)
		w.lead("a")
		w.wantHostnames("shop-mq-b", "shop-mq-lost")
		w.wantRecordedHostnames("shop-mq-b", "shop-mq-lost")

		w.mu.Lock()
		delete(w.up, "b")
		w.mu.Unlock()
		w.set("a", true)
		w.wantHostnames("shop-mq-lost")
		w.wantRecordedHostnames("shop-mq-lost")
	})
}
