package migrate

import "testing"

func TestDeferredStartsAreMarked(t *testing.T) {
	const stopped = `"spec":{"Labels":{"io.minictl.stopped":"true"}},"created":"2026-01-01T00:00:00Z"`
	got, _ := migrateRecords(t, markDeferredStarts, map[string]string{
		"service/created":     `{"id":"created",` + stopped + `,"updated":"2026-01-01T00:00:00Z"}`,
		"service/rolled-back": `{"id":"rolled-back",` + stopped + `,"updated":"2026-01-02T00:00:00Z"}`,
		"service/restored":    `{"id":"restored",` + stopped + `,"updated":"2026-01-01T00:00:00Z","restoredAsFinished":true}`,
		"service/running":     `{"id":"running","created":"2026-01-01T00:00:00Z","updated":"2026-01-01T00:00:00Z"}`,
	})
	for key, value := range got {
		if (treeOf(value)["startDeferred"] == true) != (key == "service/created") {
			t.Errorf("%s is %s", key, value)
		}
	}
}
