package agent

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

func (r *rig) boundTask(id string, desired swarm.TaskState) {
	r.t.Helper()
	r.put(object.KeyTask+id, object.Task{
		ID: id, Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: desired, Volumes: map[string]string{"data": "one"},
		Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
	})
}

func (r *rig) setVolumes(all ...volume.Instance) {
	r.mu.Lock()
	former, listeners := r.volumes, r.listeners
	r.volumes = all
	r.mu.Unlock()

	if len(all) == 0 {
		for _, l := range listeners {
			for _, v := range former {
				l <- events.Message{Type: events.VolumeEventType, Action: events.ActionDestroy, Actor: events.Actor{ID: v.Name}}
			}
		}
	}
	r.pass(compareEvery)
}

func (r *rig) pass(d time.Duration) {
	wait.Sleep(r.t.Context(), d)
	synctest.Wait()
}

func (r *rig) drop(key string) {
	r.t.Helper()
	if _, err := r.store.Txn(r.t.Context(), store.Txn{Then: []store.Op{{Key: key, Delete: true}}}); err != nil {
		r.t.Fatal(err)
	}
}

func TestRefusesOtherData(t *testing.T) {
	for why, here := range map[string][]volume.Instance{
		"is not the one": {{Name: "data", ID: "two"}},
		"moved to host2": {{Name: "data", ID: "one", MovedTo: "host2"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.boundTask("t", swarm.TaskStateReady)
			r.setVolumes(here...)
			r.boundTask("t", swarm.TaskStateRunning)
			if st := r.is(swarm.TaskStateFailed, "create "+it); !strings.Contains(st.Err, why) {
				t.Errorf("says %q, want %q", st.Err, why)
			}

			r.setVolumes()
			r.boundTask("next", swarm.TaskStateReady)
			r.is(swarm.TaskStateFailed) // no container, which would create the volume
		})
	}
}

func TestWaitsForADisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.setVolumes(volume.Instance{Name: "data", ID: "one", Unmounted: true})
		r.boundTask("t", swarm.TaskStateRunning)
		if st := r.is(swarm.TaskStatePreparing); !strings.Contains(st.Err, "is not mounted") {
			t.Errorf("says %q", st.Err)
		}

		r.setVolumes(volume.Instance{Name: "data", ID: "one"})
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
	})
}

func TestWaitsForAWriterThatIsLeaving(t *testing.T) {
	const old = "db.1.old"
	db := object.Task{
		ID: "old", Service: "db", Name: "db", Node: "host1", Slot: 1, Desired: swarm.TaskStateRunning,
		Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}},
	}
	removed := db
	removed.Desired = swarm.TaskStateRemove

	for name, leave := range map[string]func(*rig){
		"its service is removed":       func(r *rig) { r.put(object.KeyTask+"old", removed) },
		"deleted while no daemon ran":  func(r *rig) { r.end(); r.drop(object.KeyTask + "old"); r.begin() },
		"its service drops the volume": func(r *rig) { r.put(object.KeyService+"db", object.Service{ID: "db", Version: 1}) },
		"it shares on purpose":         nil,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.stubborn = old
				r.put(object.KeyTask+"old", db)
				if leave != nil {
					leave(r)
				}
				r.pass(time.Minute)
				r.deeds = nil

				r.boundTask("t", swarm.TaskStateRunning)
				if r.pass(time.Minute); leave == nil {
					r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
					return
				}
				if st := r.is(swarm.TaskStateStarting, "create "+it); !strings.Contains(st.Err, old+" still writes to volume data") {
					t.Errorf("says %q", st.Err)
				}

				r.exits(old, 0)
				r.pass(writerPause)
				if st := r.is(swarm.TaskStateRunning, "start "+it, "serve "+it); st.Err != "" {
					t.Errorf("still says %q", st.Err)
				}
			})
		})
	}
}

func TestOnlyARemovalUnbinds(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*rig)
		bound int
	}{
		"removed": {func(r *rig) { r.setVolumes() }, 0},
		"removed from under its service": {func(r *rig) {
			r.put(object.KeyService+"s", object.Service{ID: "s", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}}})
			r.setVolumes()
		}, 1},
		"its directory was lost":       {func(r *rig) { r.setVolumes(volume.Instance{Name: "data", ID: "two"}) }, 1},
		"lost while no daemon ran":     {func(r *rig) { r.end(); r.setVolumes(); r.begin(); r.pass(compareEvery) }, 1},
		"the source of a move is gone": {func(r *rig) { r.setVolumes(volume.Instance{Name: "data", ID: "one", MovedTo: "x"}); r.setVolumes() }, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "host1", ID: "one"}
			r.put(b.Key(), b)
			c.event(r)
			if all, err := object.Bindings(t.Context(), r.store, false); err != nil || len(all) != c.bound {
				t.Errorf("%s: %d bindings, %v", name, len(all), err)
			}
		})
	}
}

func TestUnbindsMoreVolumesThanOneTransactionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nameLength = 250
		r := newRig(t)
		all := make([]volume.Instance, store.MaxTxn/nameLength/2)
		for i := range all {
			all[i] = volume.Instance{Name: fmt.Sprintf("%0*d", nameLength, i), ID: "one"}
		}
		r.setVolumes(all...)
		for _, v := range all {
			b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: v.Name, Node: "host1", ID: v.ID}
			r.put(b.Key(), b)
		}

		r.setVolumes()
		if left, err := object.Bindings(t.Context(), r.store, false); err != nil || len(left) != 0 {
			t.Errorf("%d bindings are left, %v", len(left), err)
		}
	})
}

// A join or a takeover gives the host another store.
func TestReportsVolumesAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		synctest.Wait()
		r.drop(object.KeyStorage + "host1")
		r.pass(compareEvery)
		if all, err := object.Storages(t.Context(), r.store, false); err != nil || len(all) != 1 || !slices.Equal(all[0].Instances, r.volumes) {
			t.Errorf("reported %v, %v", all, err)
		}
	})
}

func TestCopiesOfManyVolumesShareReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const volumes, copies = 500, 100
		r := newRig(t)
		all := make([]volume.Instance, volumes)
		for i := range all {
			all[i] = volume.Instance{Name: fmt.Sprint("shop_data", i), ID: strings.Repeat("a", 64)}
		}
		r.setVolumes(all...)

		revisions := map[store.Revision]bool{}
		change := func(i int, action events.Action) (isReported bool) {
			r.mu.Lock()
			r.volumes = slices.Clone(r.volumes)
			r.volumes[i].ID = "changed"
			for _, l := range r.listeners {
				l <- events.Message{Type: events.VolumeEventType, Action: action}
			}
			r.mu.Unlock()
			r.pass(5 * backlogTime)

			pair, _, _ := store.Get(t.Context(), r.store, object.KeyStorage+"host1", store.ReadLocal)
			revisions[pair.Rev] = true
			return strings.Count(string(pair.Value), "changed") == i+1
		}
		for i := range copies {
			change(i, events.ActionCopy)
		}
		if len(revisions) < 2 || len(revisions) > copies/10 {
			t.Errorf("%d reports for %d copies", len(revisions), copies)
		}
		if !change(copies, events.ActionUpdate) {
			t.Error("another change waits for the copies")
		}
	})
}

func TestRemovalsDuringAReportShareTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const removals = 100
		r := newRig(t)
		b := object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: "data", Node: "host1", ID: "one"}
		r.put(b.Key(), b)

		r.mu.Lock()
		r.volumes, r.listings = nil, 0
		for i := range removals {
			name := fmt.Sprint("other", i)
			if i == removals/2 {
				name = "data"
			}
			for _, l := range r.listeners {
				l <- events.Message{Type: events.VolumeEventType, Action: events.ActionDestroy, Actor: events.Actor{ID: name}}
			}
		}
		r.mu.Unlock()
		r.pass(5 * backlogTime)

		if r.listings != 1 {
			t.Errorf("%d reports for %d removals", r.listings, removals)
		}
		if all, err := object.Bindings(t.Context(), r.store, false); err != nil || len(all) != 0 {
			t.Errorf("%d bindings are left, %v", len(all), err)
		}
	})
}

func TestLeavesUsersContainersAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.end()
		r.containers["mine"] = &container.InspectResponse{ID: "mine", Config: r.containers[it].Config, State: &container.State{Status: "running"}}
		r.drop(object.KeyTask + "t")
		r.begin()
		synctest.Wait()
		if left := slices.Collect(maps.Keys(r.containers)); !slices.Equal(left, []string{"mine"}) {
			t.Errorf("left %v", left)
		}
	})
}

func TestTaskVanishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		r.drop(object.KeyTask + "t")
		r.is(swarm.TaskStateRunning, "withdraw "+it, "stop "+it, "remove "+it) // and not its volumes
	})
}

func TestPrunedBeforeItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateReady)
		delete(r.containers, it)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "create "+it, "start "+it, "serve "+it)
	})
}

func (h *host) AppendToLog(_, line string) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.did("log %s", line)
	return nil
}

// A health check's output goes into the container's log, and not into the cluster's store.
func TestUnhealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.mu.Lock()
		results := []*container.HealthcheckResult{{Output: "earlier"}, {Output: "bad\x1b password\r\n tulip\n"}}
		r.containers[it].State.Health = &container.Health{Status: container.Unhealthy, Log: results}
		r.report(r.containers[it])
		r.mu.Unlock()

		status := r.is(swarm.TaskStateFailed, "withdraw "+it, "stop "+it, "log minictl: the health check failed: bad password tulip")
		if want := "task: non-zero exit (143): dockerexec: unhealthy container"; status.Err != want {
			t.Errorf("%q, want %q", status.Err, want)
		}
	})
}

// A host is switched off and removed so that another can take over, and then switched on again.
func TestRemovedHostRestartsNoWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.put(object.KeyTask+"t", object.Task{
			ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: swarm.TaskStateRunning, SoleWriter: true,
			Spec: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "web:1"}},
		})
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.led.Store(false)
		r.refused.Store(true)
		r.exits(it, 1)
		r.pass(time.Minute)
		r.is(swarm.TaskStateRunning)

		r.refused.Store(false)
		r.pass(replica.DefaultDelay)
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
	})
}
