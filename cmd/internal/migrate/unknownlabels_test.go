package migrate

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/volume"
)

func TestUnknownLabelsAreNamed(t *testing.T) {
	_, notes := migrateRecords(t, announceUnknownLabels, map[string]string{
		"service/1":   `{"spec":{"Name":"yearly","Labels":{"io.minictl.shedule":"@yearly"}}}`,
		"service/2":   `{"spec":{"Name":"web","Labels":{"io.minictl.routes":"a.com:80","io.minictl.deploy.tagged":"x"}}}`,
		"network/1":   `{"name":"back","labels":{"io.minictl.worker":"false"}}`,
		"node/1":      `{"name":"host1"}`,
		"node/2":      `{"name":"host2"}`,
		"node-spec/2": `{"labels":{"io.minictl.egde":"false"}}`,
	})

	h := newTestHost(t)
	var c state.Container
	h.check(json.Unmarshal([]byte(`{"name":"db","config":{"Labels":{"io.minictl.shareddata":"true"}}}`), &c.Spec))
	h.put(state.Containers, "1", c)
	h.put(state.Volumes, "cache", volume.Volume{Name: "cache", Labels: map[string]string{"io.minictl.backup.exclude": "true"}})
	notes += h.run(announceUnknownLocalLabels)

	want := []string{"service yearly keeps", "network back keeps", "node host2 keeps", "container db keeps", "volume cache keeps"}
	if !slices.EqualFunc(slices.Collect(strings.Lines(notes)), want, strings.Contains) {
		t.Error(notes)
	}
}
