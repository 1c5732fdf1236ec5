package move

import (
	"context"
	"errors"
	"fmt"
	"math"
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

func TestTheSourceKeepsWhatTheTargetCannotTake(t *testing.T) {
	for want, change := range map[string]func(*world, *swarm.ContainerSpec){
		"cannot get the image of db.1: no registry": func(w *world, _ *swarm.ContainerSpec) {
			w.movers["b"].cfg.Fetch = func(context.Context, string, string) error { return errors.New("no registry") }
		},
		"cannot get the image of db.1: no upload": func(w *world, c *swarm.ContainerSpec) {
			c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeImage, Source: "files:upload"})
			w.movers["b"].cfg.Fetch = func(_ context.Context, ref, _ string) error {
				return map[string]error{"files:upload": errors.New("no upload")}[ref]
			}
		},
		"it mounts /no/such/path": func(_ *world, c *swarm.ContainerSpec) {
			c.Mounts = append(c.Mounts, mount.Mount{Type: mount.TypeBind, Source: "/no/such/path"})
		},
		"the last pass has stalled": func(w *world, _ *swarm.ContainerSpec) { w.stalls = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "", fault{at: math.MaxInt64})

			s, c := object.Service{ID: "db"}, &swarm.ContainerSpec{Mounts: []mount.Mount{{Type: mount.TypeVolume, Source: "data"}}}
			s.Spec.Name, s.Spec.TaskTemplate.ContainerSpec = "db", c
			c.Image = "postgres"
			change(w, c)
			must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{
				object.KeyService + "db": s,
				object.KeyTask + "t":     object.Task{ID: "t", Service: "db", Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning},
			}))

			err := w.movers["c"].VolumeMove(t.Context(), api.VolumeMoveRequest{Volumes: []string{"data"}, From: "a", To: "b"}, silent{})
			holds, _ := w.movers["c"].loadHolds(t.Context(), true)
			if !strings.Contains(fmt.Sprint(err), want) || w.live(t) != "a" || len(holds) > 0 {
				t.Errorf("%v, want %q; live on %q, with holds %v", err, want, w.live(t), holds)
			}
		})
	}
}

func TestALargeLastPassHasTimeToSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, w := time.Now(), watchdogWriter{timer: time.NewTimer(stallTimeout)}
		w.extendForSync(3e9)
		if got := (<-w.timer.C).Sub(began); got != stallTimeout+10*time.Minute {
			t.Errorf("3 GB get %s", got)
		}
	})
}
