package orchestrate

import (
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

var anonymousVolume = mounting(mount.Mount{Type: mount.TypeVolume, Target: "/data"})

func TestAnonymousVolumePassesOn(t *testing.T) {
	startsFirst := func(s *swarm.ServiceSpec) {
		s.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
		force(s)
	}
	for name, c := range map[string]struct {
		event  func(*sim)
		isKept bool
	}{
		"an update":   {func(w *sim) { w.update("db", force) }, true},
		"start-first": {func(w *sim) { w.update("db", startsFirst) }, true},
		"a reboot":    {func(w *sim) { w.back(1, true) }, true},
		"a rebalance": {func(w *sim) { w.services["db"].Rebalance = true }, true},
		"a failed update and its rollback": {func(w *sim) {
			w.breaks = isImage("v2")
			w.update("db", image("v2"))
			w.run(time.Minute)
			w.rollback("db")
		}, true},
		"an update while the daemon restarts": {func(w *sim) {
			w.node(1).Status.State = swarm.NodeStateUnknown
			w.update("db", force)
			w.run(5 * time.Second)
			w.back(1, false)
		}, true},
		"a dead host after an update": {func(w *sim) {
			w.update("db", force)
			w.run(time.Minute)
			w.down(1)
		}, false},
		"a dead host":      {func(w *sim) { w.down(1) }, false},
		"a drain":          {func(w *sim) { w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain }, false},
		"a new constraint": {func(w *sim) { w.update("db", constrained("node.hostname!=host1")) }, false},
		"disposable data":  {func(w *sim) { w.update("db", func(s *swarm.ServiceSpec) { anywhere(s); force(s) }) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := onDirectory(t, anonymousVolume)
			serving := func() *object.Task {
				for _, task := range w.sorted() {
					if task.Name == "db" && task.Serves() && w.up(task.Node) {
						return task
					}
				}
				t.Fatalf("db does not run\n%s", w)
				return nil
			}
			before := serving().Status.Anonymous["/data"]
			c.event(w)
			w.run(3 * time.Minute)

			now := serving()
			if isKept := now.Status.Anonymous["/data"] == before; isKept != c.isKept || isKept && now.Node != "n1" {
				t.Errorf("had volume %s, and has %v\n%s", before, now.Status.Anonymous, w)
			}
			if now.Inherits.Node != "" && (!now.SoleWriter || now.SharesStorage() != (name == "start-first")) {
				t.Errorf("sole writer %t, starts first %t", now.SoleWriter, now.SharesStorage())
			}
		})
	}
}
