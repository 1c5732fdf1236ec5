package orchestrate

import (
	"net/netip"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// stoppingFirst is a compose service without data whose file says stop-first.
func stoppingFirst(s *swarm.ServiceSpec) {
	fromCompose(s)
	s.TaskTemplate.Networks = []swarm.NetworkAttachmentConfig{{Target: "ov"}}
	s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStopFirst, FailureAction: swarm.UpdateFailureActionRollback}
}

func startingFirst(s *swarm.ServiceSpec) {
	s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
}

// newAddressSim runs such a service on n1 of two hosts. It gives out the address as the leader does, and fails if two containers
// on hosts that are not down have it.
func newAddressSim(t *testing.T, change func(*swarm.ServiceSpec)) *sim {
	w := newSim(t, 2)
	w.check = func() {
		holders := 0
		for _, task := range w.tasks {
			if task.TakesNamesAddress && task.Run == 0 {
				task.Addresses = map[string][]netip.Addr{"ov": {netip.MustParseAddr("10.0.0.9")}}
			}
			isHostDown := task.Node == "n1" && w.node(1).Status.State == swarm.NodeStateDown
			if len(task.Addresses) > 0 && task.Status.PID != 0 && !task.Ended() && !isHostDown {
				holders++
			}
		}
		if holders > 1 {
			t.Fatalf("two containers have the address:\n%s", w)
		}
	}
	w.create("app", 1, stoppingFirst, change)
	w.run(time.Minute)
	return w
}

// addressHolders returns how many of the tasks that serve have the address.
func (w *sim) addressHolders() (holders int) {
	for _, task := range w.tasks {
		if task.Wanted() && running(task) && w.up(task.Node) && len(task.Addresses) > 0 {
			holders++
		}
	}
	return holders
}

func TestWhichReplicasTakeTheirNamesAddress(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*swarm.ServiceSpec)
		want   int
	}{
		"stop-first":         {image("v1"), 1},
		"start-first":        {startingFirst, 0},
		"several":            {scale(2), 0},
		"Swarm's":            {func(s *swarm.ServiceSpec) { s.TaskTemplate.ContainerSpec.Labels = nil }, 0},
		"global":             {func(s *swarm.ServiceSpec) { s.Mode = swarm.ServiceMode{Global: &swarm.GlobalService{}} }, 0},
		"the host's network": {func(s *swarm.ServiceSpec) { s.TaskTemplate.Networks[0].Target = "host" }, 0},
		"rollbacks overlap":  {func(s *swarm.ServiceSpec) { s.RollbackConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst} }, 0},
	} {
		if w := newAddressSim(t, c.change); w.addressHolders() != c.want || w.running("app") == 0 {
			t.Errorf("%s: %d replicas have the address, want %d\n%s", name, w.addressHolders(), c.want, w)
		}
	}
}

func TestNamesAddressPassesToTheSuccessor(t *testing.T) {
	updates := func(changes ...func(*swarm.ServiceSpec)) func(*sim) {
		return func(w *sim) {
			for _, change := range changes {
				w.update("app", change)
				w.run(time.Minute)
			}
		}
	}
	for name, c := range map[string]struct {
		event func(*sim)
		want  int
	}{
		"update":      {updates(image("v2")), 1},
		"1-2-1":       {updates(scale(2), scale(1)), 1},
		"start-first": {updates(startingFirst, image("v2")), 0},
		"and back":    {updates(startingFirst, image("v2"), stoppingFirst, image("v3")), 1},
		"drain":       {func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain }, 1},
		"dead host":   {func(w *sim) { w.down(1) }, 1},
		"no daemon":   {func(w *sim) { w.node(1).Status.State = swarm.NodeStateUnknown }, 0},
		"1-0-1 at once": {func(w *sim) {
			w.lasts = func(*object.Task) bool { return true }
			w.update("app", scale(0))
			w.plan()
			w.update("app", scale(1))
			w.run(10 * time.Second)
			w.lasts = never
		}, 1},
		"rollback": {func(w *sim) {
			w.breaks = func(task *object.Task) bool { return running(task) && task.Spec.ContainerSpec.Image == "v2" }
			w.update("app", image("v2"))
		}, 1},
		"rollback that overlaps": {func(w *sim) {
			w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying} // the first container stays
			updates(func(s *swarm.ServiceSpec) {
				startingFirst(s)
				s.RollbackConfig = s.UpdateConfig
			}, func(s *swarm.ServiceSpec) {
				stoppingFirst(s)
				s.RollbackConfig = nil
				image("v2")(s)
			})(w)
			w.rollback("app")
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			w := newAddressSim(t, image("v1"))
			c.event(w)
			w.run(2 * time.Minute)
			if w.addressHolders() != c.want || w.running("app") != 1 {
				t.Errorf("%d replicas have the address, want %d\n%s", w.addressHolders(), c.want, w)
			}
		})
	}
}

func TestReplicaWithoutDataGivesUpItsAddress(t *testing.T) {
	w := newAddressSim(t, image("v1"))
	waiting := w.newest()
	waiting.Status = object.Status{Node: "n1", State: swarm.TaskStateStarting, Container: waiting.ID, AwaitsAddress: true}
	w.hosts[waiting.ID] = waiting.Status
	w.full = "n1" // the task stays as it is
	w.run(addressPatience + time.Second)
	w.full = ""

	w.run(time.Minute)
	if w.addressHolders() != 0 || w.running("app") != 1 {
		t.Errorf("no replica runs at another address:\n%s", w)
	}
}
