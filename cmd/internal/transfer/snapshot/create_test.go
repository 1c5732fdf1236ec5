package snapshot

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestKeepingFewerCopiesOfAProtectedStackNeedsItsName(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.keepWriting()
		w.put(object.KeyPolicy+"shop", object.Policy{StackPolicy: api.StackPolicy{Protected: true}, Volumes: []string{"data"}})
		w.schedule(time.Hour, api.CopyOptions{Keep: 3})
		must(t, w.copy(api.CopyOptions{}), w.copy(api.CopyOptions{Keep: 3}), w.copy(api.CopyOptions{Keep: 4}))

		wantError(t, w.copy(api.CopyOptions{Keep: 1}), "--confirm shop")
		for _, req := range []api.VolumeCopyRequest{
			{Volume: "data", Every: time.Hour, CopyOptions: api.CopyOptions{Keep: 1}},
			{Volume: "wal", CopyOptions: api.CopyOptions{Keep: 1}}, // it shares the snapshots of data
		} {
			wantError(t, w.VolumeCopy(t.Context(), req, discardProgress{}), "--confirm shop")
		}

		fromFile := api.CopySchedule{Volume: "data", Every: time.Hour, Stack: "shop", CopyOptions: api.CopyOptions{Keep: 1}}
		wantError(t, w.VolumeSchedule(t.Context(), fromFile), "--confirm shop")

		confirmed := api.WithRequester(t.Context(), api.Requester{Confirmed: []string{"shop"}})
		must(t, w.VolumeCopy(confirmed, api.VolumeCopyRequest{Volume: "data", CopyOptions: api.CopyOptions{Keep: 1}}, discardProgress{}))
	})
}
