package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

func TestDefaultCopiesAreAnnounced(t *testing.T) {
	const mounts = `[{"Type":"volume","Source":"rows","Target":"/rows"},{"Type":"bind","Source":"/srv/db","Target":"/db"}]`
	const manager = `"role":"manager","addr":"10.0.0.1:7946","dataPath":"10.0.0.1"`
	records := map[string]string{
		"node/a":                        `{"id":"a","name":"a",` + manager + `}`,
		"service/1":                     `{"id":"1","spec":{"Name":"db","TaskTemplate":{"ContainerSpec":{"Mounts":` + mounts + `}}}}`,
		object.KeyBinding + "db.1/rows": `{"service":"db","slot":1,"volume":"rows","node":"a","id":"x"}`,
		object.KeyBinding + "db.1/@1":   `{"service":"db","slot":1,"volume":"/srv/db","node":"a","used":true}`,
		object.KeyStorage + "a":         `{"copies":[{"name":"rows","id":"x"},{"name":"unused","id":"y"}]}`,
		"backup/repository":             `{"location":"s3:bucket"}`,
	}

	for _, want := range []string{"[]", "[{a rows} {a /srv/db}]"} {
		var got []api.HostData
		_, notes := migrateRecords(t, func(ctx context.Context, c Cluster) error {
			c.NewCopies = func(all []api.HostData) { got = all }
			return announceDefaultCopies(ctx, c)
		}, records)
		if fmt.Sprint(got) != want || !strings.Contains(notes, "directories among /srv/db:") {
			t.Errorf("got %v and %q, want %s", got, notes, want)
		}
		records["node/b"] = `{"id":"b","name":"b",` + manager + `}`
	}
}

func TestDataIsMeasured(t *testing.T) {
	h := newTestHost(t)
	h.put(state.Volumes, "rows", volume.Volume{Name: "rows"})
	h.writeFile("volumes/rows/_data/table", strings.Repeat("x", 1<<20))

	var sizes map[string]int64
	h.DataSizes = func(measured map[string]int64) { sizes = measured }
	h.run(measureData)
	if !slices.Equal(slices.Collect(maps.Keys(sizes)), []string{"rows"}) || sizes["rows"] < 1<<20 {
		t.Errorf("got %v", sizes)
	}
}
