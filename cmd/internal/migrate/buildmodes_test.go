package migrate

import (
	"strings"
	"testing"
)

func TestBuildsWithOtherModesAreAnnounced(t *testing.T) {
	records := map[string]string{"stack-release/shop/1": gzippedJSON(`{"Images":[{"Ref":"old","Built":"2026-01-01T00:00:00Z"},` +
		`{"Ref":"normal","Built":"2026-01-01T00:00:00Z","NormalModes":true},{"Ref":"pulled"}]}`)}
	for _, image := range []string{"old", "normal", "pulled"} {
		records["service/"+image] = `{"spec":{"Name":"shop_` + image + `","TaskTemplate":{"ContainerSpec":{"Image":"` + image + `"}}}}`
	}

	got, notes := migrateRecords(t, announceNormalModes, records)
	wantTrees(t, got, records)
	if !strings.Contains(notes, "restarts shop_old once") {
		t.Errorf("the notes are %q", notes)
	}
}
