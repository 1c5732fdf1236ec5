package leader

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Addresses that no service uses are freed by whoever leads, when the last task that has them has ended; those of a service that is
// being made stay.
func TestAddressesOfServicesThatGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a", "b")
		holds := func(want ...attachment) {
			t.Helper()
			time.Sleep(2*cleanupInterval + time.Second) //nolint:forbidigo // virtual time
			synctest.Wait()
			w.mu.Lock()
			defer w.mu.Unlock()
			if !maps.Equal(w.held, asked(want)) {
				t.Errorf("held: %v, want %v", slices.Collect(maps.Keys(w.held)), want)
			}
		}

		at := func(networks ...string) (e object.Endpoint) {
			for _, n := range networks {
				e.VirtualIPs = append(e.VirtualIPs, swarm.EndpointVirtualIP{NetworkID: n})
			}
			return e
		}

		shop, back, other := attachment{"shop", "web"}, attachment{"back", "web"}, attachment{"shop", "db"}
		w.held = asked([]attachment{shop, back, other})
		w.put(object.KeyService+"web", object.Service{ID: "web", Endpoint: at("shop")}) // it was on both
		w.put(object.KeyService+"db", object.Service{ID: "db", Endpoint: at("shop")})
		w.put(object.KeyTask+"t", object.Task{ID: "t", Service: "web", Node: "gone", Endpoint: at("shop", "back")})
		holds(shop, back, other) // nobody leads

		w.set("b", false)
		w.put(object.KeyTask+"t", object.Task{ID: "t", Service: "web", Node: "b", Endpoint: at("shop", "back"), Desired: swarm.TaskStateShutdown})
		w.lead("a")
		holds(shop, back, other)
		w.put(object.KeyStatus+"t", object.Status{Node: "b", State: swarm.TaskStateShutdown})
		holds(shop, other)
		if _, err := w.store.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "web", Delete: true}}}); err != nil {
			t.Fatal(err)
		}
		holds(other)

		// A service may be stored after its address.
		w.mu.Lock()
		w.held[shop] = true
		w.mu.Unlock()
		time.Sleep(cleanupInterval) //nolint:forbidigo // virtual time
		w.put(object.KeyService+"web", object.Service{ID: "web", Endpoint: at("shop")})
		holds(shop, other)
	})
}

func asked(attachments []attachment) map[attachment]bool {
	out := map[attachment]bool{}
	for _, p := range attachments {
		out[p] = true
	}
	return out
}

// reassigning records the tasks that are offered their addresses.
type reassigning struct {
	Addresses
	tasks []string
}

func (r *reassigning) Reassign(_ context.Context, task *object.Task, _ func(string, string) bool) error {
	r.tasks = append(r.tasks, task.ID)
	return nil
}

// The host that has a task's address may count as down only after the task was allowed to start.
func TestAddressIsReassignedWhileItsTaskWaits(t *testing.T) {
	newTask := func(id string, status object.Status) *object.Task {
		kept := map[string][]netip.Addr{"ov": {netip.MustParseAddr("10.0.0.9")}}
		return &object.Task{ID: id, Node: "b", Desired: swarm.TaskStateRunning, Addresses: kept, Status: status}
	}
	addresses := &reassigning{}
	o := orchestrator{cfg: Config{Addresses: addresses}, view: object.NewView()}
	o.view.Tasks["waits"] = newTask("waits", object.Status{State: swarm.TaskStateStarting, Err: "waiting for its address"})
	o.view.Tasks["runs"] = newTask("runs", object.Status{State: swarm.TaskStateRunning, PID: 1})

	if err := o.reassignAddresses(t.Context(), nil); err != nil || !slices.Equal(addresses.tasks, []string{"waits"}) {
		t.Errorf("reassigned to %q, %v", addresses.tasks, err)
	}
}
