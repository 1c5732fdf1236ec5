package move

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestMoveWaitsForAJobOnTheVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "", fault{})
		w.healed.Store(true)
		run := object.Task{
			ID: "t", Name: "dump", Node: "a", Desired: swarm.TaskStateComplete, Iteration: &swarm.Version{},
			Volumes: map[string]string{"data": "id"},
		}
		must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{object.KeyTask + "t": run}))

		result := make(chan error, 1)
		go func() {
			result <- w.movers["c"].VolumeMove(t.Context(), api.VolumeMoveRequest{Volumes: []string{"data"}, From: "a", To: "b"}, silent{})
		}()
		<-time.After(time.Hour)
		if holds, err := w.movers["c"].loadHolds(t.Context(), store.ReadFromLeader); len(holds) > 0 || len(result) > 0 || err != nil {
			t.Fatalf("the move has not waited: holds %v, %v", holds, err)
		}

		must(t, os.WriteFile(w.movers["a"].cfg.Volumes.Storage.Path("data")+"/dump", nil, 0o600))
		completed := object.Status{Node: "a", State: swarm.TaskStateComplete}
		must(t, store.PutJSON(t.Context(), w.Store, nil, map[string]any{object.KeyStatus + "t": completed}))
		must(t, <-result)
		_, err := os.Stat(w.movers["b"].cfg.Volumes.Storage.Path("data") + "/dump")
		must(t, err)
	})
}
